/** The version of this release. A test compares it with package.json. */
export const VERSION: string = "0.7.0";
