/** A script's input may stay open forever, so only an answer that arrives within this time counts, milliseconds. */
const pipedAnswerMs = 2000;

/** Prints a question, and returns the answer in lower case. It is empty if there is none. */
export function ask(question: string): Promise<string> {
  const { stdin, stderr } = process;
  stderr.write(`${question} `);
  return new Promise((resolve) => {
    const finish = (input: unknown = ""): void => {
      clearTimeout(timer);
      stdin.destroy();
      if (!stdin.isTTY) stderr.write("\n");
      resolve(String(input).trim().split(/\s/, 1).join("").toLowerCase());
    };
    const timer = stdin.isTTY ? undefined : setTimeout(finish, pipedAnswerMs);
    stdin.once("data", finish).once("end", finish);
  });
}
