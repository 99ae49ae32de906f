// Fuzzes for a long time: npm run fuzz -- [peers|http|dag|execution] [options]. The default is `peers`, the messages of a peer.
const targets = {
  peers: "wire-fuzz",
  http: "http-fuzz",
  dag: "dag-fuzz",
  execution: "execution-fuzz",
};
const [, , given] = process.argv;
const isNamed = given !== undefined && !given.startsWith("-");
if (isNamed) process.argv.splice(2, 1);
const target = targets[isNamed ? given : "peers"];
if (target === undefined) {
  console.error(`unknown target ${given}; use one of ${Object.keys(targets).join(", ")}`);
  process.exit(2);
}
await import(`../dist/test/campaign/${target}.js`);
