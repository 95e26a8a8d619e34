// Runs the search of the built site without a browser: the theme's own worker behind theme/questions.js.
//
//   search.mjs QUERY...   print the first results of each query
//   search.mjs            check that each query of searches.tsv finds its answer, above any reference page

import { readdirSync, readFileSync } from "node:fs";
import { createContext, runInContext } from "node:vm";

const SITE = new URL("../../.data/site/", import.meta.url);
const FIRST_RESULTS = 5;
const SETUP_MESSAGE = 0;
const QUERY_MESSAGE = 2;

/** @param {string | URL} path */
const read = (path) => readFileSync(new URL(path, SITE), "utf8");

/**
 * Returns a function that answers a query with the best section of each of the first pages found.
 *
 * @returns {Promise<(query: string) => Promise<string[]>>}
 */
async function openSearch() {
  let receive, reply;
  class Worker {
    /** @param {{type: number, data: unknown}} data */
    postMessage(data) {
      return receive({ data }).then(() => reply);
    }
  }
  const scope = createContext({
    Worker,
    console,
    importScripts() {},
    addEventListener: (_, listener) => (receive = listener),
    postMessage: (message) => (reply = message),
  });
  scope.self = scope;
  const workers = "assets/javascripts/workers/";
  runInContext(read(workers + readdirSync(new URL(workers, SITE)).find((file) => file.endsWith(".js"))), scope);
  runInContext(read("questions.js"), createContext({ Worker }));

  const worker = new Worker();
  const index = runInContext("JSON.parse", scope)(read("search/search_index.json"));
  await worker.postMessage({ type: SETUP_MESSAGE, data: { ...index, options: { suggest: false } } });
  return async (query) => {
    const { data } = await worker.postMessage({ type: QUERY_MESSAGE, data: query });
    return data.items.slice(0, FIRST_RESULTS).map(([best]) => best.location);
  };
}

/**
 * Returns what is wrong with the results of a query, or undefined.
 *
 * @param {string[]} found
 * @param {string} answer
 * @returns {string | undefined}
 */
function rankingProblem(found, answer) {
  const rank = found.indexOf(answer);
  if (rank < 0) return `does not find ${answer}, but`;
  const reference = found.slice(0, rank).find((location) => location.startsWith("reference/"));
  return reference && `ranks ${reference} above ${answer}`;
}

const search = await openSearch();
const queries = process.argv.slice(2);
for (const query of queries) {
  console.log([query, ...(await search(query))].join("\n  "));
}
if (queries.length === 0) {
  for (const line of read(new URL("searches.tsv", import.meta.url)).split("\n")) {
    if (line === "" || line.startsWith("#")) continue;
    const [query, answer] = line.split("\t");
    const found = await search(query);
    const problem = rankingProblem(found, answer);
    if (problem) {
      console.error([`searches.tsv: "${query}" ${problem}:`, ...found].join("\n  "));
      process.exitCode = 1;
    }
  }
}
