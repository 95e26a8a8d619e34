// The texts of a task: copying one as it was written, not as it is shown, and finding words in all.

// harmless leaves out what would act on a terminal into which somebody pastes a text.
function harmless(text) {
  return text.replace(/\x1b\[[0-9;:]*m/g, "").replace(/[^\P{Cc}\n\t]|\p{Bidi_Control}/gu, "");
}

async function copy(button) {
  const text = fetch(button.dataset.copy).then(async (answer) => {
    if (!answer.ok) throw new Error(answer.statusText);
    return harmless(await answer.text());
  });
  if (window.ClipboardItem && navigator.clipboard) {
    // The browser allows it while the click is fresh, so it gets a promise of the text.
    await navigator.clipboard.write([new ClipboardItem({ "text/plain": text.then((t) => new Blob([t], { type: "text/plain" })) })]);
    return;
  }
  const area = document.createElement("textarea"); // a page without TLS has no clipboard
  area.value = await text;
  area.readOnly = true;
  document.body.append(area);
  area.select();
  const done = document.execCommand("copy");
  area.remove();
  if (!done) throw new Error("refused");
}

document.addEventListener("click", async (event) => {
  const button = event.target.closest?.("[data-copy]");
  if (!button) return;
  let said = "Copied";
  await copy(button).catch(() => (said = "Not copied"));
  button.textContent = said;
  setTimeout(() => (button.textContent = "Copy"), 1500);
});

// find marks every place of a text, opens what is folded over one, and shows the next with Enter.
let places = [];
let at = 0;
function find(input) {
  places = [];
  const wanted = input.value.toLowerCase();
  for (const pre of wanted ? document.querySelectorAll(input.dataset.find + " pre") : []) {
    for (const child of pre.childNodes) {
      const node = child.firstChild ?? child; // output is in spans
      const text = node.data?.toLowerCase() ?? "";
      // A letter may be longer in lower case: then places would be wrong.
      if (text.length !== node.data?.length) continue;
      for (let i = text.indexOf(wanted); i >= 0 && places.length < 1000; i = text.indexOf(wanted, i + wanted.length)) {
        const range = new Range();
        range.setStart(node, i);
        range.setEnd(node, i + wanted.length);
        places.push(range);
      }
    }
  }
  for (const place of places) place.startContainer.parentElement.closest("details")?.setAttribute("open", "");
  if (window.Highlight) CSS.highlights.set("found", new Highlight(...places));
  show(input, 0);
}

function show(input, next) {
  at = places.length ? (next + places.length) % places.length : 0;
  input.closest("search").querySelector("output").textContent = !input.value ? "" : places.length ? `${at + 1} of ${places.length}` : "not found";
  const pre = places[at]?.startContainer.parentElement.closest("pre");
  pre?.scrollIntoView({ block: "nearest" });
  if (pre) pre.scrollTop += places[at].getBoundingClientRect().top - pre.getBoundingClientRect().top - pre.clientHeight / 2;
}

document.addEventListener("input", (event) => event.target.matches("[data-find]") && find(event.target));
document.addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || !event.target.matches("[data-find]")) return;
  event.preventDefault();
  show(event.target, at + (event.shiftKey ? -1 : 1));
});
