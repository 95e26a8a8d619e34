// Makes the search box answer questions. The theme treats every word as a prefix and does not stem it,
// so "pause a queue" would rank "Autoscaling" first. This rewrites each query on its way to the theme's
// search worker: it drops filler words, adds our terms for other queues' terms, and matches by stem.

const QUERY_MESSAGE = 2; // SearchMessageType.QUERY of mkdocs-material

// A prefix counts once for each word that begins with it, such as schedule_created and ScheduleService, which
// favors lists of API names. A whole word must outweigh those.
const STEM_BOOST = 10;

const FILLER = new Set(
  `a an and are at be can could do does doesn don for from get has have how i if in is isn it its me must my non of on or
   possible s should support supports t taskraft that the there this to use want was way we what when where which why
   will with won would you`.split(/\s+/),
);

/** The manual's words, each with the words that users of other systems type instead. */
const OTHER_WORDS = {
  task: "message messages activity activities",
  submit: "enqueue enqueuing enqueueing add publish dispatch",
  worker: "consumer consumers subscriber",
  producer: "publisher publishers",
  handler: "processor actor",
  master: "server servers node nodes member members broker peer",
  payload: "args arguments parameters params body",
  finished: "completed done",
  cron: "recurring repeatable repeating periodic beat",
  delayed: "eta countdown defer deferred postpone",
  cancel: "abort terminate",
  dead: "discarded archived",
  retention: "prune pruning cleanup",
  purge: "flush clear obliterate",
  unique: "dedupe dedup singleton",
  hangs: "freeze freezes unresponsive hung",
  dashboard: "gui",
  tls: "ssl",
  authentication: "auth",
  roles: "acl acls",
  kubernetes: "k8s",
  configuration: "config",
  database: "db postgres mysql",
  platforms: "os",
  secrets: "sensitive pii",
  quorum: "majority",
  regions: "dc datacenter datacenters geo",
};

/** @type {Map<string, string>} */
const SYNONYMS = new Map(
  Object.entries(OTHER_WORDS).flatMap(([ours, others]) => others.split(" ").map((other) => [other, ours])),
);

/**
 * Returns a query in the syntax of Lunr, where "word^10" matches by stem and "word" as a prefix.
 *
 * @param {string} typed
 * @returns {string}
 */
function rewriteQuery(typed) {
  // "job" is replaced rather than added to: it would favor the few pages about other queues.
  const text = typed.toLowerCase().replace(/\bjobs?\b/g, "task");
  const words = (text.match(/[\p{L}\p{N}_]+/gu) ?? []).filter((word) => !FILLER.has(word));
  const terms = new Set(words.flatMap((word) => [word, SYNONYMS.get(word) ?? word]));
  const unfinished = words.length === 1 ? words : [];
  return [...Array.from(terms, (term) => `${term}^${STEM_BOOST}`), ...unfinished].join(" ");
}

const postToWorker = Worker.prototype.postMessage;
Worker.prototype.postMessage = function (message, ...rest) {
  const sent = message?.type === QUERY_MESSAGE ? { ...message, data: rewriteQuery(message.data) } : message;
  return postToWorker.call(this, sent, ...rest);
};
