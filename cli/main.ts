/** The command `flotilla`. */
import process from "node:process";
import { Command, InvalidArgumentError, Option } from "commander";
import { VERSION } from "../src/lib/version.ts";
import { Api } from "./api.ts";
import { backup, restore } from "./backup.ts";
import { channels, close, reauthorize } from "./channels.ts";
import { completionFor, SHELLS } from "./completion.ts";
import { consumers } from "./consumers.ts";
import { clearHistory, deleteMessage, eraseUser, histories, history } from "./histories.ts";
import { connections, status, top } from "./looking.ts";
import { runNode } from "./node_run.ts";
import { drain, recover, removeNode } from "./operating.ts";
import { log, publish, send, stream, subscribe } from "./sending.ts";
import { EXIT, Failure, plain } from "./terminal.ts";
import { actor, actors, document, documents, eraseActor, eraseDocument, repairActor } from "./upkeep.ts";

const OF_INBOX = ["--user", "the inbox of the user with this name"] as const;

function whole(text: string): number {
  if (/^[1-9]\d{0,8}$/.test(text.trim())) return Number(text);
  throw new InvalidArgumentError("It must be a whole number above 0.");
}

const program = new Command("flotilla")
  .description("Runs a node of a Flotilla cluster, or talks to one.")
  .version(VERSION)
  // Otherwise `--to -Vx` would ask for the version.
  .enablePositionalOptions()
  .addHelpText(
    "after",
    `\nExit codes: ${Object.entries(EXIT).map(([name, code]) => `${code} ${name}`).join(", ")}.`,
  )
  .configureOutput({ outputError: (text, write) => write(plain(text, true)) })
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? EXIT.done : EXIT.usage));

/** Adds a command that talks to a node. `run` gets the API, the arguments and the options, and may return an exit code. */
function talking(
  usage: string,
  description: string,
  run: (api: Api, ...rest: never[]) => Promise<number | void>,
): Command {
  const command = program.command(usage).description(description);
  return command
    .addOption(new Option("--url <url>", "any node").env("FLOTILLA_URL").default("http://127.0.0.1:8080"))
    .addOption(new Option("--token <token>", "its API token").env("FLOTILLA_API_TOKEN"))
    .option("--json", "print JSON, for programs")
    .action(async () => {
      const options = command.opts(), api = new Api(options.url, options.token);
      process.exitCode = await run(api, ...[...command.processedArgs, options] as never[]) ?? EXIT.done;
    });
}

// Its flags are those of examples/node.ts, which has its own parser.
program.command("serve").description("run a node; see flotilla serve --help");
talking("status", "show the nodes and their warnings; fails if something is wrong", status);
talking("top", "show the load of each node, every second", top).option(
  "--count <n>",
  "end after so many updates",
  whole,
);
talking("connections [prefix]", "list connections", connections)
  .option("--user <id>", "only those of this user").option("--node <id>", "only those of this node")
  .option("--limit <n>", "how many", whole, 100);
talking("channels [prefix]", "list the channels that have subscribers", channels)
  .option("--members", "list the members of the channel with this name")
  .option("--limit <n>", "how many", whole, 100);
talking("close <id>", "close a connection", close).option("--user", "the id is a user's")
  .option("--code <code>", "the close code; after 4001, the SDK does not reconnect", whole)
  .option("--reason <text>", "the close reason");
talking("reauthorize <user>", "ask again for all that a user has open, and end what is refused", reauthorize);
talking("send <id> [text]", "send a message to a connection; without text, the standard input", send)
  .option("--user", "the id is a user's");
talking("publish <channel> [text]", "publish in a channel; without text, the standard input", publish)
  .option("--user-id <id>", "publish as this user");
talking("subscribe <channel>", "print the messages of a channel", subscribe).option(
  "--count <n>",
  "end after so many",
  whole,
);
talking("log [name]", "print a log, or list the logs", log).option(
  "-f, --follow",
  "wait for more until the log is closed",
);
talking("stream <file>", "send a file of any length", stream)
  .requiredOption("--to <id>", "the connection").option("--user", "the id is a user's");
talking("histories [prefix]", "list histories and inboxes with their sizes", histories)
  .option("--largest", "only the largest, up to 1000").option("--limit <n>", "how many", whole, 100);
talking("history <channel>", "print the latest messages of a history, with their offsets", history)
  .option(...OF_INBOX).option("--last <n>", "how many", whole).option(
    "--before <offset>",
    "only earlier ones",
  );
talking("delete-message <channel> <offset>", "erase one message of a history", deleteMessage).option(
  ...OF_INBOX,
);
talking("clear-history <channel>", "erase all messages of a history", clearHistory).option(...OF_INBOX)
  .option("--yes", "do not ask");
talking("erase-user <id>", "erase a user's inbox, and the user's messages in all histories", eraseUser)
  .option("--yes", "do not ask");
talking("actors [prefix]", "list the actors, sleeping ones too", actors)
  .option("--limit <n>", "how many", whole, 100);
talking("actor <kind/name>", "print an actor's storage and alarms, without starting it", actor);
talking(
  "repair-actor <kind/name> [changes]",
  `change what is kept of an actor, as in '{"set":{"round":3}}'; without changes, the standard input`,
  repairActor,
);
talking("erase-actor <kind/name>", "erase an actor, and close its clients", eraseActor)
  .option("--yes", "do not ask");
talking("documents [prefix]", "list the shared documents, closed ones too", documents)
  .option("--limit <n>", "how many", whole, 100);
talking("document <name>", "print a document's content, without opening it", document);
talking("erase-document <name>", "close a document, and erase it from the store", eraseDocument)
  .option("--yes", "do not ask");
talking("consumers", "list the consumers with their backlogs", consumers)
  .addOption(
    new Option("--retry <name>", "end this consumer's pause after a failure").conflicts(["skip", "remove"]),
  )
  .addOption(new Option("--skip <name>", "skip the event on which this consumer fails").conflicts("remove"))
  .option("--event <id>", "with --skip: that event")
  .option("--remove <name>", "delete this consumer and its backlog").option("--yes", "do not ask");
talking("backup <file>", "save all logs, histories and the shared state; - is the standard output", backup);
talking("restore <file>", "load a backup into an empty cluster; - is the standard input", restore)
  .addOption(new Option("--only <part>", "only this part, which must be empty").choices(["state", "logs"]));
talking("drain [node]", "move a node's clients to the others, and wait for that", drain)
  .option("--deadline-ms <ms>", "how long that may take", whole).option(
    "--undo",
    "let the node take clients again",
  );
talking("recover", "form the cluster anew from this node, after the loss of a majority", recover)
  .option("--yes", "do not ask");
talking("remove-node <id>", "take a node that is gone for good out of the members", removeNode);
program.command("completion <shell>").description(`print the completion script for ${SHELLS.join(", ")}`)
  .action((shell: string) => void process.stdout.write(completionFor(shell, program)));

// The reader of a pipe has had enough, as `head` does.
process.stdout.on("error", () => process.exit(EXIT.done));

const args = process.argv.slice(2);
(args[0] === "serve"
  ? runNode({ file: "flotilla serve" }, args.slice(1))
  : program.parseAsync(args, { from: "user" }))
  .catch((thrown) => {
    if (!(thrown instanceof Failure)) throw thrown;
    console.error(plain(thrown.message));
    process.exitCode = thrown.exitCode;
  });
