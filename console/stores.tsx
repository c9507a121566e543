/** The views of logs and of the shared state. */
import type { JSX } from "preact";
import type { LogInfo } from "../src/store/log/contract.ts";
import { bytesText } from "../src/node/observe/rates.ts";
import { part, usePolled } from "./api.ts";
import { Card, Content, count, dateText, Link, Listing, Problem, Table, Title } from "./parts.tsx";

export function Logs(): JSX.Element {
  return (
    <Card title="Logs">
      <Listing<{ logs: { name: string }[]; next: string | null }>
        path="logs"
        search="The beginning of a name"
        head={["Log"]}
        rows={({ logs }) => logs.map(({ name }) => [<Link key={name} to="logs" name={name} />])}
      />
    </Card>
  );
}

export function Log({ name }: { name: string }): JSX.Element {
  const loaded = usePolled<{ info: LogInfo; entries: { time: number; text?: string; base64?: string }[] }>(
    `logs/${part(name)}?last=50`,
  );
  const { info, entries } = loaded.answer ?? {};
  return (
    <>
      <Title kind="log" name={name} />
      <Card title="Newest entries">
        <Problem of={loaded} />
        {info && (
          <p>
            {info.state}
            {info.failure && `: ${info.failure}`} · entries: {count(info.entries)} · {bytesText(info.bytes)}
          </p>
        )}
        <Table
          head={["Time", "Entry"]}
          rows={entries?.toReversed().map((each) => [dateText(each.time), <Content key="text" {...each} />])}
          empty="It is empty."
        />
        {info && entries && info.entries > entries.length && (
          <p class="faint">The newest {entries.length} are listed.</p>
        )}
      </Card>
    </>
  );
}

export function State(): JSX.Element {
  return (
    <Card title="Shared state">
      <Listing<{ keys: string[]; next: string | null }>
        path="state"
        search="The beginning of a key"
        head={["Key"]}
        rows={({ keys }) => keys.map((key) => [<Link key={key} to="state" name={key} />])}
      />
    </Card>
  );
}

export function StateValue({ name }: { name: string }): JSX.Element {
  const loaded = usePolled<string>(`state/${part(name)}`);
  return (
    <>
      <Title kind="key" name={name} />
      <Card title="Value">
        <Problem of={loaded} />
        {loaded.answer !== undefined && <Content text={loaded.answer} />}
      </Card>
    </>
  );
}
