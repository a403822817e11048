// Calls the handler of a function in Node.js for each invocation. AWS's own runtime client for Node.js needs a C++ build.

import { existsSync } from "node:fs";
import { request } from "node:http";
import { resolve } from "node:path";
import { text } from "node:stream/consumers";
import { pathToFileURL } from "node:url";

// Unlike `fetch`, this waits for the next invocation without a time limit.
function call(method, path, body) {
  const url = `http://${process.env.AWS_LAMBDA_RUNTIME_API}/2018-06-01/runtime/invocation/${path}`;
  return new Promise((resolve, reject) => request(url, { method, agent: false }, resolve).on("error", reject).end(body));
}

const [, file, name] = process.env._HANDLER.match(/^(.*)\.([^.]*)$/);
const path = [".js", ".mjs", ".cjs"].map((ending) => resolve(file + ending)).find(existsSync) ?? file;
const module = await import(pathToFileURL(path));
const handler = module[name] ?? module.default[name];

for (;;) {
  const next = await call("GET", "next");
  const id = next.headers["lambda-runtime-aws-request-id"];
  const deadline = Number(next.headers["lambda-runtime-deadline-ms"]);
  const context = { awsRequestId: id, getRemainingTimeInMillis: () => deadline - Date.now() };
  let kind = "response";
  let result;
  try {
    result = await handler(JSON.parse(await text(next)), context);
  } catch (error) {
    console.error(error);
    [kind, result] = ["error", { errorType: error?.name, errorMessage: error?.message }];
  }
  await text(await call("POST", `${id}/${kind}`, JSON.stringify(result ?? null)));
}
