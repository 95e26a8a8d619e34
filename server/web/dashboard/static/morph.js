// morph makes the children of one element those of another, changing only what
// differs: what has the focus, is chosen or scrolled stays so. Elements correspond by their
// id, or else by their position. pairs overrides that: it maps elements of each side to the other's.
export function morph(from, to, pairs = new Map()) {
  const rest = new Map();
  for (const child of from.children) if (child.id) rest.set(child.id, child);
  let at = from.firstChild;
  for (const wanted of [...to.childNodes]) {
    const candidate = wanted.id ? rest.get(wanted.id) : at;
    const have = pairs.get(wanted) ?? (candidate && !pairs.has(candidate) && same(candidate, wanted) ? candidate : null);
    if (have) {
      rest.delete(have.id);
      if (have === at) at = at.nextSibling;
      else from.insertBefore(have, at);
      update(have, wanted, pairs);
    } else {
      from.insertBefore(document.importNode(wanted, true), at);
    }
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
  for (const gone of rest.values()) if (gone.parentNode === from && !to.querySelector("#" + CSS.escape(gone.id))) gone.remove();
}

// A field is never reused for another, because its value may not follow its attribute.
const same = (a, b) => a.nodeName === b.nodeName && ["id", "name", "type"].every((name) => a.getAttribute?.(name) === b.getAttribute?.(name));

function update(have, wanted, pairs) {
  if (have.nodeType !== Node.ELEMENT_NODE) {
    if (have.data !== wanted.data) have.data = wanted.data;
    return;
  }
  const kept = have.nodeName === "DETAILS" ? "open" : ""; // who reads has opened it
  for (const { name } of [...have.attributes]) if (name !== kept && !wanted.hasAttribute(name)) have.removeAttribute(name);
  for (const { name, value } of wanted.attributes) if (have.getAttribute(name) !== value) have.setAttribute(name, value);
  morph(have, wanted, pairs);
}
