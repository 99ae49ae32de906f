import { type Digest, detachView, fromHex, limits, type Result } from "../base/index.ts";
import {
  digest,
  encode,
  fields,
  list,
  messageFields,
  natural,
  optional,
  read,
  require,
  type Shape,
  type Value,
} from "../codec/index.ts";
import type { Action } from "./agreement.ts";
import { authorShape, heightShape, perWriter, timeShape } from "./config.ts";
import {
  type Certified,
  certifiedShape,
  certifiedValue,
  type Proposal,
  type ProvenRoundChange,
  proposalShape,
  proposalValue,
  roundChangeShape,
  roundChangeValue,
} from "./proposal.ts";
import { type RequestName, requestWire } from "./request.ts";
import { phaseShape, type SignedBallot, type Vote, voteShape, voteValue } from "./vote.ts";

/** A request for the requests with these digests. Its sender repeats it, and its recipient responds once for each id. */
export interface Fetch {
  readonly id: number;
  readonly digests: readonly Digest[];
}

/** A writer's handshake, which it repeats. Nothing in it is signed, except for the two votes. */
export interface Status {
  readonly type: "status";
  readonly group: Digest;
  readonly epoch: number;
  /** Index of the sender's last batch. */
  readonly decided: number;
  readonly isRecovering: boolean;
  /** The sender's timer for round 0 is running, and it has accepted no proposal. */
  readonly isWaiting: boolean;
  readonly clockMs: number;
  /** The next request of each writer, as far as the sender has them. */
  readonly stored: readonly RequestName[];
  readonly fetch: Fetch | null;
  /** The id of the recipient's last fetch that the sender has responded to; 0 if none. */
  readonly served: number;
  /** The recipient's own requests up to this number are no longer on their way to the sender. */
  readonly received: number;
  /** The recipient's newest vote. It shows the recipient if its disk is an older copy. */
  readonly echo: Vote | null;
  /** The leader's vote in the proposal that the sender has accepted. It exposes a leader that sends several. */
  readonly proposed: SignedBallot | null;
}

/** A message that carries one vote of its sender. */
export type VoteMessage =
  | ({ readonly type: "proposal" } & Proposal)
  | { readonly type: "prepare" | "commit"; readonly vote: SignedBallot }
  | ({ readonly type: "round-change" } & ProvenRoundChange);

/** A message of the algorithm. One frame holds one message. */
export type PbftMessage =
  | Status
  | VoteMessage
  | { readonly type: "request"; readonly wire: Uint8Array }
  /** The sender has stored a large request. */
  | ({ readonly type: "stored" } & RequestName)
  /** The response to a fetch: the log records of requests. */
  | { readonly type: "records"; readonly records: readonly Uint8Array[] }
  /** For a writer that has missed the end of a height. */
  | ({ readonly type: "decision" } & Certified);

const codes = {
  records: 0x48,
  status: 0x50,
  request: 0x51,
  stored: 0x52,
  proposal: 0x53,
  prepare: 0x54,
  commit: 0x55,
  "round-change": 0x56,
  decision: 0x57,
} as const;

/** Encoded items of the longest message, a proposal in the largest committee. */
const itemsMax = 32 * limits.committeeWritersMax;

/** The message by which a writer announces an action. */
export function messageOf(action: Action): VoteMessage {
  if (action.type === "round-change") return action;
  const isOwn = action.type === "prepare" && action.proposal.vote.author === action.vote.author;
  return isOwn
    ? { type: "proposal", ...action.proposal }
    : { type: action.type, vote: action.vote };
}

const nameValue = (name: RequestName): Value => [name.author, name.number, fromHex(name.digest)];

const nameShape: Shape<RequestName> = (value, what) => {
  const [author, number, name] = fields(3)(value, what);
  return {
    author: authorShape(author, `${what}.author`),
    number: natural()(number, `${what}.number`),
    digest: digest(name, `${what}.digest`),
  };
};

const fetchShape: Shape<Fetch> = (value, what) => {
  const [id, digests] = fields(2)(value, what);
  return { id: natural()(id, `${what}.id`), digests: perWriter(digest)(digests, what) };
};

function statusValue(status: Status): Value {
  const { group, epoch, decided, isRecovering, clockMs, stored, fetch, served } = status;
  return [
    fromHex(group),
    epoch,
    decided,
    isRecovering ? 1 : 0,
    status.isWaiting ? 1 : 0,
    clockMs,
    stored.map(nameValue),
    fetch && [fetch.id, fetch.digests.map(fromHex)],
    served,
    status.received,
    status.echo && voteValue(status.echo),
    status.proposed && voteValue(status.proposed),
  ];
}

const statusShape: Shape<Status> = (value, what) => {
  const [group, epoch, decided, isRecovering, isWaiting, ...rest] = fields(12)(value, what);
  const [clockMs, stored, fetch, served, received, echo, proposed] = rest;
  return {
    type: "status",
    group: digest(group, `${what}.group`),
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    decided: heightShape(decided, `${what}.decided`),
    isRecovering: natural(1)(isRecovering, `${what}.isRecovering`) === 1,
    isWaiting: natural(1)(isWaiting, `${what}.isWaiting`) === 1,
    clockMs: timeShape(clockMs, `${what}.clockMs`),
    stored: perWriter(nameShape)(stored, `${what}.stored`),
    fetch: optional(fetchShape)(fetch, `${what}.fetch`),
    served: natural()(served, `${what}.served`),
    received: natural()(received, `${what}.received`),
    echo: optional(voteShape)(echo, `${what}.echo`),
    proposed: optional(phaseShape("prepare"))(proposed, `${what}.proposed`),
  };
};

function bodyValue(message: PbftMessage): Value {
  switch (message.type) {
    case "status":
      return statusValue(message);
    case "request":
      return message.wire;
    case "stored":
      return nameValue(message);
    case "records":
      return message.records;
    case "proposal":
      return proposalValue(message);
    case "prepare":
    case "commit":
      return voteValue(message.vote);
    case "round-change":
      return roundChangeValue(message);
    case "decision":
      return certifiedValue(message);
  }
}

const bodyShapes: Readonly<Record<number, Shape<PbftMessage>>> = {
  [codes.status]: statusShape,
  [codes.request]: (value, what) => ({ type: "request", wire: requestWire(value, what) }),
  [codes.stored]: (value, what) => ({ type: "stored", ...nameShape(value, what) }),
  [codes.records]: (value, what) => ({
    type: "records",
    records: list(requestWire, limits.committeeWritersMax)(value, what),
  }),
  [codes.proposal]: (value, what) => ({ type: "proposal", ...proposalShape(value, what) }),
  [codes.prepare]: (value, what) => ({ type: "prepare", vote: phaseShape("prepare")(value, what) }),
  [codes.commit]: (value, what) => ({ type: "commit", vote: phaseShape("commit")(value, what) }),
  [codes["round-change"]]: (value, what) => ({
    type: "round-change",
    ...roundChangeShape(value, what),
  }),
  [codes.decision]: (value, what) => ({
    type: "decision",
    ...certifiedShape("commit")(value, what),
  }),
};

const messageShape: Shape<PbftMessage> = (value, what) => {
  const [code, body] = messageFields(2)(value, what);
  const shape = bodyShapes[natural()(code, `${what}.type`)];
  require(shape !== undefined, `${what} is of a known type`);
  return shape(body, what);
};

/** Encodes a message as one frame. */
export function encodeMessage(message: PbftMessage): Uint8Array {
  return encode([codes[message.type], bodyValue(message)]);
}

/** Whether a frame belongs to this algorithm, by its first three bytes. */
export function isMessage([head = 0, size, code = -1]: Uint8Array): boolean {
  return head > 0x80 && head < 0x98 && size === 0x18 && code in bodyShapes;
}

/** Reads one frame from a peer. Error codes: MALFORMED_*, NOT_CANONICAL, TOO_MANY_ITEMS. */
export function decodeMessage(frame: Uint8Array): Result<PbftMessage> {
  return read(detachView(frame), messageShape, "message", itemsMax);
}
