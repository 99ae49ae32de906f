// The ways in which each command is used. `$T` is a new copy of the tree `base`, `$R` one of the repository `repo`, and
// `$N` a new name. `fixture.ts` defines the other variables and the files.

import type { Situation } from "./fixture.ts";

/** A command line, with what it needs around it. A dry run is no mode of its own: it takes the line that it tries. */
export type Mode = string | (Situation & { readonly line: string });

const anyPorts = "--home new --listen 127.0.0.1:0 --net 127.0.0.1:0 --admin 127.0.0.1:0";
const serving = {
  until: /^serving.*\n.*\n/m,
  during: "echo new > files/later; sleep 1.9; curl -s $SERVER/files/later",
};
const unique = "echo $T > unique; smalti publish unique $T/unique > /dev/null";
const embargo =
  "smalti publish files $T --embargo $SOON -o json | grep -o '[0-9a-f]\\{64\\}' | head -1";
const joiner =
  "smalti init --home new --role writer --moniker $N --net $N:1 --listen 127.0.0.1:2 --external http://$N --join $URL";
const ownKey = {
  before: "smalti key create $N > /dev/null",
  after:
    "smalti key ls | grep $N; smalti publisher revoke $(smalti key ls -o json | grep -A9 $N | grep -o '[0-9a-f]\\{64\\}' | head -1) > /dev/null",
};
/** Shows the change that the command has planned, and withdraws it. */
const withdrawLast = `smalti member plan -o json | node -e '
  const last = JSON.parse(require("fs").readFileSync(0)).planned.at(-1);
  console.log(last?.id, JSON.stringify(last));' > last
  cat last; smalti member withdraw $(cut -d" " -f1 last) > /dev/null 2>&1 || true`;
const newKey = "smalti keys gen publisher --out key | grep -o '[0-9a-f]\\{64\\}' | head -1";

/** They change nothing that another one shows. */
export const readingModes: readonly Mode[] = [
  "get base copy",
  "get base copy --delete",
  "get $LINK copy",
  "ls base",
  "ls",
  "cat base/a",
  "status",
  "status --overlay",
  "log",
  "log tail --count 2",
  "diff base 1",
  "verify files base",
  "verify --receipt ../receipt",
  "find files/a",
  "repo ls repo",
  "snapshot ls",
  "takedown ls",
  "embargo ls",
  { line: "light --listen 127.0.0.1:0", until: /http:.*\n/, during: "curl -s $SERVER/base/a" },
  "export www @-1s",
  { line: "demo files", until: /✓.*\n/ },
  "testnet",
  "testnet --consensus dag",
  "init --home new",
  "init --home new --role writer",
  "init --home new --role writer --join $URL",
  "genesis make --writer ../w0.json ../w1.json ../w2.json ../w3.json --name n --administrator $KEY $OTHER $ADMIN",
  "genesis make --writer ../w0.json ../w1.json ../w2.json ../w3.json --name n --consensus dag",
  "genesis show",
  "genesis show ../genesis.json",
  "config validate",
  "config show",
  "keys gen publisher --home new",
  "keys ls",
  "keys split ../other.json --needs 2 --of 3 --out .",
  "keys join ../other.json.share-1 ../other.json.share-2 --out joined",
  "show-node-id",
  "fsck",
  "blobs show",
  "gc",
  "publisher ls",
  "publisher pending",
  "member ls",
  "member plan",
  "member history",
  "epoch show",
  "epoch verify",
  "epoch accept",
  "key ls",
  "key show archive",
  "check",
  "check $STATIC",
  "why base",
  "why $UPDATE",
  "why ref:r",
  "clock",
  { line: "console --no-open", until: /http:.*\n/ },
  "proof make base/a",
  { line: "proof make --since $ID", before: "curl -s $URL/.smalti/checkpoint | sed -n 2p" },
  "proof show ../proof",
  "proof check ../proof",
  "audit $URL",
  "audit $URL --sign -o json --sample 0",
  "audit $URL --full",
  "durability",
  "opinion ls",
  "opinion explain w0",
  "evidence ls",
  "evidence collect $URL/base/a",
  "ref get r",
  "ref get r s",
  "ref ls",
  "ref history r",
  { line: "ref watch r", until: /value/ },
  "ref verify ../ref-receipt",
  "quorum show --n 16",
  "mirrors poll",
  "split show",
  // The first seed injects no fault that --off could remove.
  "simulate --seed 2 --storm 5 --writers 4 --readers 1",
  "simulate --epochs",
  "simulate --registers",
  "conformance --only newest true",
  "simulate --scenario flp",
];

/** Each run has a tree of its own. */
export const writingModes: readonly Mode[] = [
  { line: `serve files ${anyPorts}`, ...serving },
  { line: `serve files ${anyPorts} --packages`, ...serving, before: "cp ../demo_1.deb files/new" },
  {
    line: "export www --tree $T",
    before: "smalti export www --tree $T > /dev/null; smalti rm $T/old > /dev/null",
  },
  "publish files $T",
  "publish files $T --delete",
  "publish files $T --files-from list",
  "add $R ../demo_3.deb",
  "repo promote $R stable next",
  "repo rm $R demo=1",
  "repo prune $R --keep 1",
  "repo yank $R demo==1.0",
  "repo yank $R demo==2.0 --undo",
  "repo set $R --description text",
  "import dir ./files $T",
  "import dir ./files $T --keep",
  "rm $T/old",
  "cp base/new $T/old",
  "cp base/new $T --delete --max-delete 100%",
  {
    line: "rollback $T $ID",
    before:
      "smalti publish files/a $T/first -o json | grep -o 'height.: *[0-9]*' | head -1 | tr -dc 0-9; smalti publish files/new $T/more > /dev/null; smalti publish files/a $T/a > /dev/null",
  },
  "log append text",
  { line: "takedown $T/unique --reason r", before: unique },
  { line: "takedown $T/unique --reason r --local", before: unique },
  {
    line: "takedown lift $T/unique --reason r",
    before: `${unique}; smalti takedown $T/unique --reason r > /dev/null`,
  },
  { line: "embargo lift $ID", before: embargo },
  { line: "embargo withdraw $ID", before: embargo },
  "blobs seed files",
  "ref set $N value",
  "ref rm $N",
];

/** They run one at a time. */
export const administratorModes: readonly Mode[] = [
  {
    line: "snapshot create $N",
    after: "smalti cat snapshots/$N | tr -d '\\n' | grep -c ^1$ || true",
  },
  "expedite $T",
  {
    line: "publisher grant $ID $N",
    before: newKey,
    after: "smalti publisher ls | grep $N || true",
  },
  { line: "publisher revoke $ID", before: newKey },
  { line: "key import $N key", before: "ssh-keygen -q -t ed25519 -N '' -f key" },
  { line: "member describe w0 --label os=x", after: withdrawLast },
  "epoch length 30d",
  "epoch budget 200000",
  { line: "epoch rule --writers 1 --faults 0", after: withdrawLast },
  { line: "epoch administrators --administrator $ADMIN --threshold 1", after: withdrawLast },
  "epoch upgrade",
  "epoch switch",
  "key create $N",
  { line: "key sign $N $N/dists/*/Release", ...ownKey },
  { line: "key sign $N $N/f --as ssh", ...ownKey },
  {
    line: "key unsign $N $N/f",
    ...ownKey,
    before: `${ownKey.before}; smalti key sign $N $N/f --as ssh > /dev/null; smalti key sign $N --log > /dev/null`,
  },
  "epoch end",
  "epoch reset-time $NOW",
  "member rotate-keys",
];

/** Their changes stay planned, since no epoch ends afterwards. */
export const lastModes: readonly Mode[] = [
  { line: "member add request", before: `${joiner} > request`, after: withdrawLast },
  { line: "member replace w0 request", before: `${joiner} > request`, after: withdrawLast },
];

/** These lack what they need, such as an embargo or a split. An option must change how they fail. */
export const failingModes: readonly Mode[] = [
  "start",
  "downgrade",
  "blobs migrate disk",
  "repo adopt files $N",
  "takedown accept 999",
  "genesis agree --name n --writer ../w0.json --with $KEY@$DEAD --at 2000-01-01T00:00Z --listen 127.0.0.1:0",
  "publisher approve abcdef",
  "member remove w0",
  "member sign abcdef",
  "member withdraw abcdef",
  "epoch refound",
  "epoch resume",
  "opinion set w9 dead",
  "opinion appeal w0 --why x",
  "evidence show files/a",
  "evidence verify files/a",
  "evidence export abcdef",
  "evidence submit files/a",
  "evidence fork ../w0 ../w0",
  "split propose",
  "split join abcdef",
  "split follow abcdef",
  "split rejoin --other $DEAD",
];
