/** What goes wrong with the nodes and the backends. Each fault resolves when it is over. */

export function nodeFaults(fleet, dice) {
  const restart = (nodes, signal, awayMsMax) =>
    fleet.stop(nodes, signal).then(() => dice.pause(0, awayMsMax)).then(() => fleet.start(nodes));
  return {
    async deploys() {
      for (const node of fleet.nodes) await restart([node], "SIGTERM", 500);
    },
    killsOfOne: () => restart([dice.pick(fleet.nodes)], "SIGKILL", 8_000),
    async killsOfConsumer() {
      const { consumers } = await fleet.insist("/api/consumers"), name = dice.pick(["postgres", "webhook"]);
      const { nodeId } = consumers.find((consumer) => consumer.name === name);
      const views = await Promise.all(fleet.nodes.map((node) => fleet.ask(node, "/api/cluster")));
      await restart(
        [fleet.nodes.find((_, at) => views[at]?.nodeId === nodeId) ?? fleet.nodes[0]],
        "SIGKILL",
        8_000,
      );
    },
    killsOfAll: () => restart(fleet.nodes, "SIGKILL", 3_000),
  };
}

export function postgresFaults(postgres, tables, dice) {
  const restart = (mode) => postgres.stop(mode).then(() => dice.pause(0, 3_000)).then(() => postgres.start());
  return {
    postgresRestarts: () => restart("fast"),
    /** Commits are written, and then wait for a standby that does not exist. So the crash loses their answers. */
    async postgresCrashes() {
      await tables.insist("ALTER SYSTEM SET synchronous_standby_names = 'absent'");
      await tables.insist("SELECT pg_reload_conf()");
      await dice.pause(1_000, 2_000);
      await tables.insist("ALTER SYSTEM RESET synchronous_standby_names");
      await restart("immediate");
    },
    /** The outbox publishes a row, and then rolls back. */
    async outboxFailures() {
      await tables.insist("INSERT INTO refusing DEFAULT VALUES");
      await dice.pause(1_000, 3_000);
      await tables.insist("DELETE FROM refusing");
    },
    /** Some last longer than the example's `query_timeout`. */
    async postgresFreezes() {
      postgres.freeze();
      await dice.pause(4_000, 14_000);
      postgres.thaw();
    },
  };
}

export function hookFaults(hook, dice) {
  const answering = (fault) => async () => {
    hook.fault = fault;
    await dice.pause(1_000, 7_000);
    hook.fault = undefined;
  };
  return {
    webhookOutages: () => hook.stop().then(() => dice.pause(1_000, 7_000)).then(() => hook.start()),
    webhookHangs: answering("hangs"),
    webhookLostAnswers: answering("stores and hangs"),
    webhookErrors: answering("answers 500"),
  };
}
