// Carries the focus, the caret and the scroll position over to another rendering of a page.

const controlsNamed = (name) => [...document.getElementsByName(name)].filter((x) => x.type !== "hidden");

export function captureFocus() {
  const control = document.activeElement;
  if (!control?.matches("input[name], textarea[name], select[name]")) return { scrollY };
  const { name, value, selectionStart, selectionEnd, selectionDirection, scrollTop } = control;
  const position = controlsNamed(name).indexOf(control);
  return { scrollY, name, position, length: value.length, selectionStart, selectionEnd, selectionDirection, scrollTop };
}

// restoreFocus applies the result of captureFocus, and then types keys at the caret. The page must
// have its input back.
export function restoreFocus(saved, keys) {
  scrollTo(0, saved.scrollY);
  const control = saved.name && controlsNamed(saved.name)[saved.position];
  if (!control || control.value.length !== saved.length) return;
  control.focus();
  if (typeof control.selectionStart !== "number") return; // this type of control has no caret
  control.setSelectionRange(saved.selectionStart, saved.selectionEnd, saved.selectionDirection);
  control.scrollTop = saved.scrollTop;
  for (const key of keys) typeKey(control, key);
}

function typeKey(control, key) {
  const { value, selectionStart: start, selectionEnd: end } = control;
  if (key === "Backspace") {
    const previous = start === end ? ([...value.slice(0, start)].at(-1) ?? "") : "";
    control.setRangeText("", start - previous.length, end, "end");
  } else if (key !== "Enter") control.setRangeText(key, start, end, "end");
  else if (control.type === "textarea") control.setRangeText("\n", start, end, "end");
}
