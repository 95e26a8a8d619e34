// Spares people the login where their browser can do it alone.
import { storeHandover } from "./storage.js";

const form = document.querySelector("form");
const ticket = storeHandover(); // from a page of another master, which is lost

if (ticket || !/\/ui\/login(\/|$)/.test(location.pathname)) {
  history.replaceState(null, "", location.pathname + location.search);
  // After a link on another site, the browser keeps a session to itself until this page asks.
  const wanted = new URL(form.to.value.slice(1), document.baseURI);
  const answer = await fetch(wanted, { method: "HEAD", headers: { Accept: "text/html" } }).catch(() => ({ ok: false }));
  if (answer.ok) location.replace(wanted);
  else if (ticket) {
    form.code.value = ticket;
    form.submit();
  }
} else if (form.hidden) {
  location.replace(new URL("ui/login?" + new URLSearchParams({ to: form.to.value }), document.baseURI)); // a reload has dropped the ticket
}
