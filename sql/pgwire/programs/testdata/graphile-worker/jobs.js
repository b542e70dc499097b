const { Logger, makeWorkerUtils, runOnce } = require("graphile-worker");

async function main() {
  const options = { logger: new Logger(() => (level, message) => level === "error" && console.error(message)) };
  const utils = await makeWorkerUtils(options);
  await utils.migrate();
  await utils.addJob("greet", { name: "replaced" }, { jobKey: "once" });
  await utils.addJob("greet", { name: "second" }, { jobKey: "once", priority: 2 });
  await utils.addJob("greet", { name: "first" }, { queueName: "serial", flags: ["a"] });
  const failing = await utils.addJob("fail", {}, { priority: 1 });
  await runOnce({ ...options, taskList: { greet: ({ name }) => console.log(name), fail: () => Promise.reject(new Error("no")) } });
  const left = await utils.withPgClient((c) => c.query("select task_identifier, attempts, last_error from graphile_worker.jobs where id = $1", [failing.id]));
  console.log(left.rows, (await utils.completeJobs([failing.id])).length);
  await utils.release();
}

main();
