/** Begins each error about the options of `jwt()`. The command has other flags for those than for the options of a node. */
export const CANNOT_CHECK_TOKENS = "cannot check tokens";
