// Passes values to the next page in this tab. Without storage, that page finds nothing.

export function store(key, value) {
  try {
    sessionStorage.setItem(key, JSON.stringify(value));
  } catch {
    // The browser forbids storage, or it is full.
  }
}

// take returns a stored value and deletes it.
export function take(key) {
  try {
    const text = sessionStorage.getItem(key);
    sessionStorage.removeItem(key);
    return JSON.parse(text);
  } catch {
    return null;
  }
}

// A page that moves to another master puts a login ticket and its input into the URL's fragment,
// which browsers send to no server: #TICKET&handover=JSON.
const separator = "&handover=";

export const encodeFragment = (ticket, handover) => ticket + (handover ? separator + encodeURIComponent(JSON.stringify(handover)) : "");

// storeHandover moves the handover from the URL's fragment into storage, where it outlasts a login.
// It returns the rest of the fragment.
export function storeHandover() {
  const [rest, encoded] = location.hash.slice(1).split(separator);
  if (encoded === undefined) return rest;
  history.replaceState(history.state, "", location.pathname + location.search);
  try {
    store("handover", JSON.parse(decodeURIComponent(encoded)));
  } catch {
    // No page has written this fragment.
  }
  return rest;
}
