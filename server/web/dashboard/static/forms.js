// Keeps a user's input with the form that it was typed into, when the page is refreshed or loaded
// again. The form's hidden fields belong to that input: they identify the intention, and the state
// that the user saw.
import { createNote } from "./status.js";
import { markSwapped } from "./swaps.js";

const isLive = "live" in document.body.dataset;
const controlSelector = "input:not([type=hidden]), textarea, select";

const controlsOf = (root) => [...root.querySelectorAll(controlSelector)];
const hiddenFieldsOf = (form) => [...form.querySelectorAll("input[type=hidden]")];
const isCheckable = (control) => control.type === "checkbox" || control.type === "radio";
// Attributes are read directly, because a field hides the form's property of the same name.
export const isPostForm = (form) => form.getAttribute("method") === "post";

function isEdited(control) {
  if (isCheckable(control)) return control.checked !== control.defaultChecked;
  if (control.options) return control.selectedIndex !== Math.max([...control.options].findLastIndex((x) => x.defaultSelected), 0);
  return control.value !== control.defaultValue;
}

export const isTyped = (form) => controlsOf(form).some(isEdited);

// formKey identifies a form in another rendering of its page, by what the form does and to what.
function formKey(form) {
  const subjects = hiddenFieldsOf(form).filter((x) => ["verb", "target", "signal"].includes(x.name));
  const buttons = [...form.querySelectorAll("button[name]")];
  const names = controlsOf(form).filter((x) => !isCheckable(x)).map((x) => x.name);
  return JSON.stringify([form.getAttribute("action"), [...subjects, ...buttons].map((x) => x.value), names]);
}

const findForm = (root, key) => [...root.querySelectorAll("form")].find((form) => formKey(form) === key);

// findControl returns the control in root that has the name and type of another one.
function findControl(root, { name, type, value }) {
  return controlsOf(root).find((x) => x.name === name && x.type === type && (!isCheckable(x) || x.value === value));
}

const readHiddenFields = (form) => hiddenFieldsOf(form).map((x) => [x.name, x.value]);

export function createHiddenField([name, value]) {
  return Object.assign(document.createElement("input"), { type: "hidden", name, value });
}

function writeHiddenFields(form, fields) {
  const old = hiddenFieldsOf(form);
  if (old.length) old[0].before(...fields.map(createHiddenField));
  else form.prepend(...fields.map(createHiddenField));
  for (const field of old) field.remove();
}

// sentForms has the hidden fields of each form that was sent from this page, by the form's key.
const sentForms = new Map();

// markSent makes a form keep its intent through refreshes, so that sending it again is a duplicate.
export function markSent(form) {
  sentForms.set(formKey(form), readHiddenFields(form));
}

// isSameRevision reports whether a form shows the revision of its target that hidden fields name.
const isSameRevision = (form, fields) => new Map(readHiddenFields(form)).get("seen") === new Map(fields).get("seen");

// prepareForms adjusts the forms of a page that the master has rendered.
function prepareForms(root) {
  for (const [key, fields] of isLive ? sentForms : []) {
    const form = findForm(root, key);
    if (form && isSameRevision(form, fields)) writeHiddenFields(form, fields);
    else form?.querySelector("[name=intent]")?.setAttribute("value", new Map(fields).get("intent"));
  }
}

// captureForms returns the state of the forms that a new rendering of the page would not reproduce.
// On a page that is not live, those are all of its own forms: the page may be a preview, or show the
// input of an earlier request.
export function captureForms() {
  return [...document.forms].flatMap((form) => {
    const key = formKey(form);
    const isWhole = !isLive && isPostForm(form) && form.closest("main") !== null;
    if (!isWhole && !isTyped(form) && !sentForms.has(key)) return [];
    const controls = controlsOf(form).filter((x) => isWhole || isEdited(x));
    return {
      key,
      action: isWhole ? form.getAttribute("action") : undefined,
      wasSent: sentForms.has(key),
      hidden: readHiddenFields(form),
      controls: controls.map(({ name, type, value, checked }) => ({ name, type, value, checked })),
    };
  });
}

// locateForm finds the form of a captured state. The one form of a page that is not live may have
// another key by now, such as a confirmation whose preview has changed.
function locateForm({ key, action }) {
  const posted = [...document.querySelectorAll("main form")].filter(isPostForm);
  const isOnlyForm = !isLive && posted.length === 1 && posted[0].getAttribute("action") === action;
  return findForm(document, key) ?? (isOnlyForm ? posted[0] : undefined);
}

// restoreConfirmation leaves a form without controls bound to the preview that is now on the page. It gets
// its earlier intent, so it is a duplicate of the earlier form if that preview is the same.
function restoreConfirmation(form, { hidden, wasSent }) {
  form.querySelector("[name=intent]")?.setAttribute("value", new Map(hidden).get("intent"));
  if (!wasSent && JSON.stringify(readHiddenFields(form)) !== JSON.stringify(hidden)) markSwapped(form);
}

// restoreForms applies the result of captureForms to another rendering of the page. isSameStep is
// false if the states come from the response to a POST, and this page is the form before it. A
// hidden field of the response, such as the mark of a preview, would change what a button does here.
export function restoreForms(states, isSameStep) {
  for (const state of states) {
    const form = locateForm(state);
    if (state.wasSent) sentForms.set(state.key, state.hidden);
    // A live page has moved on if the request has taken effect, so its input is used up.
    if (state.wasSent && isLive && !(form && isSameRevision(form, state.hidden))) continue;
    if (form && !isLive && state.action && !controlsOf(form).length) restoreConfirmation(form, state);
    else if (form && isPostForm(form)) writeHiddenFields(form, state.hidden.filter(([name]) => isSameStep || form.elements.namedItem(name)));
    const unplaced = [];
    for (const saved of state.controls) {
      const control = form && findControl(form, saved);
      if (control && isCheckable(saved)) control.checked = saved.checked;
      else if (control) control.value = saved.value;
      else if (saved.value && !isCheckable(saved)) unplaced.push(saved.value);
      if (control && isEdited(control)) control.closest("details")?.setAttribute("open", "");
    }
    if (unplaced.length) showLeftover("The page no longer has a field for this input of yours.", Object.assign(document.createElement("pre"), { textContent: unplaced.join("\n") }));
  }
  prepareForms(document);
}

// showLeftover shows input that has lost its place above the page, until the user discards it.
function showLeftover(text, content) {
  const box = Object.assign(document.createElement("section"), { className: "says leftover", ariaLabel: "Your input" });
  const discard = Object.assign(document.createElement("button"), { type: "button", textContent: "Discard" });
  discard.addEventListener("click", () => box.remove());
  box.append(Object.assign(createNote("warn", text, " ", discard), { role: "alert" }), content);
  document.getElementById("says").after(box);
}

function ancestorsOf(element, root) {
  return element === root ? [] : [element, ...ancestorsOf(element.parentElement, root)];
}

// pairUp records that two controls correspond to each other, and so do their ancestors. It returns
// false if they have different ancestors.
function pairUp(pairs, have, wanted) {
  const fits = (element, i) => element.nodeName === wanted[i].nodeName && (pairs.get(element) ?? wanted[i]) === wanted[i] && (pairs.get(wanted[i]) ?? element) === element;
  if (have.length !== wanted.length || !have.every(fits)) return false;
  have.forEach((element, i) => pairs.set(element, wanted[i]).set(wanted[i], element));
  return true;
}

// protectInput prepares the morph of root into newRoot, and returns its pairs. A form with input
// keeps its hidden fields. If newRoot lacks that form, it is moved out of root.
export function protectInput(root, newRoot) {
  const pairs = new Map();
  prepareForms(newRoot);
  for (const control of controlsOf(root).filter((x) => isEdited(x) || x === document.activeElement)) {
    if (!root.contains(control)) continue; // its form has been moved
    const form = control.closest("form");
    const newForm = form && findForm(newRoot, formKey(form));
    const twin = form ? newForm && findControl(newForm, control) : findControl(newRoot, control);
    const isPaired = twin && pairUp(pairs, ancestorsOf(control, root), ancestorsOf(twin, newRoot));
    if (!form || !isEdited(control)) continue;
    if (!isPaired) showLeftover("The page has changed since you began to fill in this form.", form);
    else if (isPostForm(form)) writeHiddenFields(newForm, readHiddenFields(form));
  }
  for (const [element, twin] of pairs) if (element.ownerDocument === document && !root.contains(element)) pairs.delete(twin);
  return pairs;
}

prepareForms(document);
