// Rewrites the server's times, which are UTC, in the viewer's zone. An element names its form in
// data-form, and has its time in datetime or, in Unix seconds, in data-at.
const pad = (n, width = 2) => String(n).padStart(width, "0");
const weekdays = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"];
const months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
const zones = new Intl.DateTimeFormat("en", { timeZoneName: "short" });
const today = (t) => t.toDateString() === new Date().toDateString();
const dayOfMonth = (t) => `${t.getDate()} ${months[t.getMonth()]}`;

export const forms = {
  minute: (t) => `${pad(t.getHours())}:${pad(t.getMinutes())}`,
  second: (t) => `${forms.minute(t)}:${pad(t.getSeconds())}`,
  clock: (t) => `${forms.second(t)}.${pad(t.getMilliseconds(), 3)}`,
  weekday: (t) => `${weekdays[t.getDay()]} ${t.getHours() ? forms.minute(t) : t.getDate()}`,
  date: (t) => `${weekdays[t.getDay()]} ${dayOfMonth(t)} ${forms.minute(t)}`,
  recent: (t) => (today(t) ? forms.second(t) : `${dayOfMonth(t)} ${forms.minute(t)}`),
  stamp: (t) => (today(t) ? forms.clock(t) : `${dayOfMonth(t)} ${forms.second(t)}`),
  full: (t) => `${t.getFullYear()}-${pad(t.getMonth() + 1)}-${pad(t.getDate())} ${forms.second(t)} ${zones.formatToParts(t).at(-1).value}`,
};

const timeOf = (element) => new Date(element.getAttribute("datetime") ?? element.dataset.at * 1000);

// localize changes a page, or one that is about to replace it, and returns it.
export function localize(page) {
  for (const x of page.querySelectorAll("[data-form]")) x.textContent = forms[x.dataset.form](timeOf(x));
  for (const x of page.querySelectorAll("time[title]")) x.title = forms.full(timeOf(x));
  for (const x of page.querySelectorAll("[data-zone]")) x.textContent = zones.resolvedOptions().timeZone;
  let before;
  for (const x of page.querySelectorAll("[data-day]")) {
    const t = timeOf(x.nextElementSibling);
    const day = `${dayOfMonth(t)} ${t.getFullYear()}`;
    x.textContent = day === before ? "" : day;
    before = day;
  }
  return page;
}

// A time that is typed into a filter without a zone is the viewer's too.
document.addEventListener("submit", (event) => {
  for (const input of event.target.querySelectorAll("input[list=names-times]")) {
    const [, day, time] = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d)?))?$/.exec(input.value.trim()) ?? [];
    const t = new Date(`${day}T${time ?? "00:00"}`);
    const east = -t.getTimezoneOffset();
    if (!Number.isNaN(east)) input.value = `${day}T${forms.second(t)}${east < 0 ? "-" : "+"}${pad(Math.floor(Math.abs(east) / 60))}:${pad(Math.abs(east) % 60)}`;
  }
});

localize(document);
