// Keeps the page's event stream open, and notices when its master is dead or frozen.

// The master sends a heartbeat every 500 ms. After silenceTimeout the page reconnects, and only if
// that fails within reconnectTimeout does the master count as lost.
const silenceTimeout = 1250;
const reconnectTimeout = 1000;
const connectTimeout = 3000;
const probeInterval = 500;
// A browser opens at most six HTTP/1.1 connections to one host, so only a visible page keeps its stream.
// A hidden page connects briefly at this interval, to renew its tickets and to notice a lost master.
const hiddenInterval = 30000;

let lastId = new URLSearchParams(location.search).get("after") ?? document.body.dataset.index + ".0";
let lastContact = new Date();
let failures = 0; // consecutive connections that have failed
let wasUnresponsive = false;
let handlers;
let stream;
let timer;

export const hasContact = () => failures === 0;

// isRejected reports whether a response means that the viewer's login or role has ended.
export const isRejected = (response) => response?.status === 401 || response?.status === 403;

// probe returns the master's response to a cheap request, or undefined if there is none in time.
function probe(timeout) {
  return fetch("ui/live", { method: "HEAD", signal: AbortSignal.timeout(timeout) }).catch(() => undefined);
}

// awaitMaster probes the master until it responds, and returns whether isWanted() is still true then.
// It calls onFailure after each probe that fails. Call it before a navigation, because the browser
// replaces the page with an error of its own if the master is dead. The stream reports a death
// some milliseconds too late for that.
export async function awaitMaster(isWanted, onFailure) {
  for (let timeout = connectTimeout; isWanted(); timeout += connectTimeout) {
    const response = await probe(timeout);
    if (!isWanted()) break;
    // A proxy reports a dead master with a status of 502 to 504. A master without a leader may send 503 too.
    if (response?.status < 502 || (response?.status === 503 && hasContact())) return true;
    onFailure();
    await new Promise((done) => setTimeout(done, probeInterval));
  }
  return false;
}

function schedule(action, delay) {
  clearTimeout(timer);
  timer = setTimeout(action, delay);
}

function disconnect() {
  stream?.close();
  stream = undefined;
  clearTimeout(timer);
}

function connect() {
  disconnect();
  const timeout = failures === 1 ? reconnectTimeout : connectTimeout;
  const probed = failures > 0 ? probe(timeout) : undefined; // an EventSource does not tell why it has failed
  const timeOut = () => {
    wasUnresponsive = true;
    fail(probed);
  };
  stream = new EventSource("ui/live?after=" + encodeURIComponent(lastId));
  stream.addEventListener("error", () => fail(probed));
  schedule(timeOut, timeout);
  for (const [type, handle] of Object.entries(handlers.events)) {
    stream.addEventListener(type, (event) => {
      lastContact = new Date();
      failures = 0;
      schedule(timeOut, silenceTimeout);
      if (type === "news") lastId = event.lastEventId;
      handle(JSON.parse(event.data));
      if (wasUnresponsive) handlers.onRegained();
      wasUnresponsive = false;
      if (type === "news" && document.hidden) suspend(); // the tickets and the banner have come first
    });
  }
}

async function fail(probed) {
  disconnect();
  failures++;
  schedule(connect, failures === 1 ? 50 : Math.min(250 * failures, 2000));
  if (failures === 1) return;
  wasUnresponsive = true;
  handlers.onStale(lastContact);
  const response = await probed;
  if (isRejected(response)) handlers.onRejected();
  else if (!response?.ok && !hasContact()) handlers.onLost(lastId);
}

function suspend() {
  disconnect();
  schedule(connect, hiddenInterval);
}

// listen opens the stream. The handlers are:
//   - events: a function for each type of event, which gets the event's data;
//   - onStale(lastContact): the stream has failed twice in a row, or more often;
//   - onLost(lastId): the master does not respond to other requests either;
//   - onRejected(): the master no longer accepts the viewer;
//   - onRegained(): an event has arrived after a time without a responsive master.
export function listen(newHandlers) {
  handlers = newHandlers;
  document.addEventListener("visibilitychange", () => (document.hidden ? suspend() : connect()));
  connect();
}
