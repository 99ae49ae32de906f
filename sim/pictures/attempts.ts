/**
 * A naive design of a replicated register that should tolerate a Byzantine server, and the run that breaks it. A
 * lecture arrives at PBFT through these designs [CSE452]. Each server keeps the last value. `S1` lies wherever that
 * does harm.
 */
export interface Attempt {
  readonly number: number;
  /** The design, in a sentence. */
  readonly design: string;
  /** What goes wrong, in a sentence. */
  readonly breaks: string;
  /** Executes the run on `servers`, which record it. */
  readonly run: (servers: Servers) => void;
}

/** A message as it is drawn. `untilMs` is undefined if it never arrives. */
export interface Arrow {
  readonly from: string;
  readonly to: string;
  readonly atMs: number;
  readonly untilMs: number | undefined;
  readonly label: string;
  readonly isLie: boolean;
}

/** The result of a request. `value` is undefined if too few servers agreed. */
export interface RequestResult {
  readonly client: string;
  readonly request: string;
  readonly value: string | undefined;
}

type Request = { readonly kind: "write"; readonly value: string } | { readonly kind: "read" };

/**
 * Servers with one register each, and clients that send requests to all of them. The run chooses which messages are
 * late.
 */
export class Servers {
  readonly arrows: Arrow[] = [];
  readonly results: RequestResult[] = [];
  readonly #values: Map<string, string[]>;
  #nowMs = 0;

  constructor(count: number) {
    this.#values = new Map(Array.from({ length: count }, (_, i) => [`S${i + 1}`, ["A"]]));
  }

  get names(): readonly string[] {
    return [...this.#values.keys()];
  }

  /** Returns the values that a server held, in order. */
  history(server: string): readonly string[] {
    return this.#values.get(server) ?? [];
  }

  #arrow(
    from: string,
    to: string,
    options: Pick<Arrow, "label" | "isLie"> & { arrives: boolean },
  ): void {
    const { label, isLie, arrives } = options;
    const atMs = this.#nowMs;
    this.arrows.push({
      from,
      to,
      atMs,
      untilMs: arrives ? atMs + 40 : undefined,
      label,
      isLie,
    });
  }

  /**
   * Sends a client's request to all servers. Returns the first value that `needed` of them report. The request does not
   * reach the servers in `late`. `lies` maps a server to what it reports instead of the truth.
   */
  request(
    client: string,
    request: Request,
    options: {
      readonly needed: number;
      readonly late?: readonly string[];
      readonly lies?: Readonly<Record<string, string>>;
    },
  ): string | undefined {
    const { needed, late = [], lies = {} } = options;
    const description = request.kind === "write" ? `write ${request.value}` : "read";
    const votes = new Map<string, number>();
    let decided: string | undefined;
    for (const name of this.names) {
      const arrives = !late.includes(name);
      this.#arrow(client, name, { label: description, isLie: false, arrives });
      if (!arrives) continue;
      if (request.kind === "write") this.#values.get(name)?.push(request.value);
      const truth = this.history(name).at(-1) ?? "";
      const reported = lies[name] ?? truth;
      this.#nowMs += 10;
      this.#arrow(name, client, { label: reported, isLie: reported !== truth, arrives: true });
      const count = (votes.get(reported) ?? 0) + 1;
      votes.set(reported, count);
      if (count >= needed) decided ??= reported;
    }
    this.#nowMs += 90;
    this.results.push({ client, request: description, value: decided });
    return decided;
  }

  /** Delivers one write to one server, so that a run can order writes differently at each. */
  deliverWrite(client: string, server: string, value: string): void {
    const isLie = client === "S1" && server !== "S2";
    this.#arrow(client, server, { label: `write ${value}`, isLie, arrives: true });
    this.#values.get(server)?.push(value);
    this.#nowMs += 12;
  }

  /** Returns how many servers ended with each history. */
  histories(): ReadonlyMap<string, number> {
    const counts = new Map<string, number>();
    for (const history of this.#values.values()) {
      const text = history.slice(1).join(" then ");
      counts.set(text, (counts.get(text) ?? 0) + 1);
    }
    return counts;
  }
}

const write = (value: string): Request => ({ kind: "write", value });

/** The designs, in the order in which they suggest themselves. */
export const attempts: readonly (Attempt & { readonly servers: number })[] = [
  {
    number: 1,
    servers: 4,
    design: "The client queries all servers and waits until all give the same response.",
    breaks: "One silent server blocks everything: the client never gets a result.",
    run: (servers) => void servers.request("C1", write("B"), { needed: 4, late: ["S4"] }),
  },
  {
    number: 2,
    servers: 3,
    design: "Of 2f+1 servers, f+1 matching responses are enough.",
    breaks: "A client reads A after another one was told that B is written.",
    run: (servers) => {
      servers.request("C1", write("B"), { needed: 2, late: ["S3"] });
      servers.request("C2", { kind: "read" }, { needed: 2, late: ["S2"], lies: { S1: "A" } });
    },
  },
  {
    number: 3,
    servers: 4,
    design: "Of 3f+1 servers, 2f+1 matching responses are enough. Two clients write at once.",
    breaks: "Two servers have B then C, two have C then B: no three ever agree again.",
    run: (servers) => {
      for (const server of ["S1", "S2"]) servers.deliverWrite("C1", server, "B");
      for (const server of ["S3", "S4"]) servers.deliverWrite("C2", server, "C");
      for (const server of ["S1", "S2"]) servers.deliverWrite("C2", server, "C");
      for (const server of ["S3", "S4"]) servers.deliverWrite("C1", server, "B");
      servers.request("C3", { kind: "read" }, { needed: 3 });
    },
  },
  {
    number: 4,
    servers: 4,
    design: "One server, the primary, numbers the requests. The others follow its order.",
    breaks: "A lying primary gives them different orders: the servers diverge forever.",
    run: (servers) => {
      for (const value of ["B", "C"]) servers.deliverWrite("S1", "S2", value);
      for (const value of ["C", "B"])
        for (const server of ["S3", "S4"]) servers.deliverWrite("S1", server, value);
    },
  },
  {
    number: 5,
    servers: 4,
    design:
      "Servers compare the primary's proposals and act once 2f+1 agree. A new primary continues from what 2f+1 servers did.",
    breaks:
      "Only S2 had enough votes to execute B when the primary changed. The new one queries the others and gives B's slot to C.",
    run: (servers) => {
      servers.deliverWrite("S1", "S2", "B");
      for (const server of ["S1", "S3", "S4"]) servers.deliverWrite("S3", server, "C");
    },
  },
];

const colours = { message: "#3465a4", lie: "#cc0000", lost: "#babdb6" };

/** Draws a run as SVG: one line for each host, time to the right. */
export function drawAttempt({
  number,
  design,
  breaks,
  servers,
  run,
}: (typeof attempts)[number]): string {
  const cluster = new Servers(servers);
  run(cluster);
  const lanes = [...new Set([...cluster.arrows.flatMap(({ from, to }) => [from, to])])].sort();
  const endMs = Math.max(...cluster.arrows.map(({ atMs }) => atMs)) + 80;
  const [width, rowPx, leftPx, topPx] = [900, 44, 46, 70];
  const x = (atMs: number): number => Math.round(leftPx + (atMs / endMs) * (width - leftPx - 20));
  const y = (lane: string): number => topPx + rowPx * lanes.indexOf(lane);
  const height = topPx + rowPx * lanes.length;
  const lines = lanes.map(
    (lane) =>
      `<text x="10" y="${y(lane) + 4}">${lane}</text><line x1="${leftPx}" x2="${width - 20}" y1="${y(lane)}" y2="${y(lane)}" stroke="black"/>`,
  );
  const arrows = cluster.arrows.map(({ from, to, atMs, untilMs, label, isLie }) => {
    const colour = untilMs === undefined ? colours.lost : isLie ? colours.lie : colours.message;
    const end = {
      x: x(untilMs ?? atMs + 25),
      y: untilMs === undefined ? (y(from) + y(to)) / 2 : y(to),
    };
    return `<line x1="${x(atMs)}" y1="${y(from)}" x2="${end.x}" y2="${end.y}" stroke="${colour}"/><circle cx="${end.x}" cy="${end.y}" r="2.5" fill="${colour}"/><text x="${end.x + 4}" y="${end.y - 4}" fill="${colour}">${untilMs === undefined ? "" : label}</text>`;
  });
  return `${[
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="11">`,
    `<rect width="${width}" height="${height}" fill="white"/>`,
    `<text x="10" y="18" font-size="13">Attempt ${number}: ${design}</text>`,
    `<text x="10" y="38" font-size="13" fill="${colours.lie}">${breaks}</text>`,
    ...lines,
    ...arrows,
    "</svg>",
  ].join("\n")}\n`;
}
