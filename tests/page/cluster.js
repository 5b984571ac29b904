// One or three processes on loopback.

const { execFileSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const { tmpdir } = require("node:os");

const PORT = Number(process.env.FIRST_PORT ?? 21200);
const program = process.argv[2];
const addresses = [0, 1, 2].map((node) => `127.0.0.1:${PORT + node}`);
const directory = fs.mkdtempSync(`${tmpdir()}/kotoba-page-`);
const options = { cwd: directory, env: { KOTOBA_ENDPOINTS: addresses.join() } };
const processes = [];

function start(node, ...flags) {
  const line = [`--node-id=node${node + 1}`, `--address=${addresses[node]}`, `--peers=${addresses}`, "--partitions=32",
    `--bolt-address=127.0.0.1:${PORT + 10 + node}`, ...flags];
  processes[node] = spawn(program, line, { ...options, stdio: "ignore" });
}

/** A cluster of one node, for what does not depend on their number. */
function startAlone(...flags) {
  const line = ["--node-id=node1", `--address=${addresses[0]}`, `--peers=${addresses[0]}`, "--replication-factor=1", "--partitions=4",
    `--bolt-address=127.0.0.1:${PORT + 10}`, ...flags];
  options.env.KOTOBA_ENDPOINTS = addresses[0];
  processes[0] = spawn(program, line, { ...options, stdio: "ignore" });
}

async function kill(node) {
  if (processes[node]?.kill("SIGKILL")) await once(processes[node], "exit");
}

const command = (...line) => execFileSync(program, line, { ...options, stdio: "pipe" });

async function end() {
  for (const node of processes.keys()) await kill(node);
  fs.rmSync(directory, { recursive: true });
}

module.exports = { SPARE_PORT: PORT + 20, addresses, directory, start, startAlone, kill, command, end };
