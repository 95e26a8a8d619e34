// Marks a page that input is handed over to, so that its forms stay hidden until they have that
// input, and records the keys that the user types until then. This is a classic script, because a
// module would run only after the page is shown. focus.js replays the keys.
try {
  const root = document.documentElement;
  if (location.hash.includes("&handover=") || sessionStorage.getItem("handover")) {
    root.dataset.arriving = "";
    const record = (event) => {
      const isText = [...event.key].length === 1 || event.key === "Enter" || event.key === "Backspace";
      const isShortcut = (event.ctrlKey && !event.altKey) || event.metaKey; // Ctrl with Alt is AltGr
      if (!("arriving" in root.dataset) || !isText || isShortcut || event.target !== document.body) return;
      event.preventDefault();
      event.stopPropagation();
      sessionStorage.setItem("keys", JSON.stringify([...(JSON.parse(sessionStorage.getItem("keys")) ?? []), event.key]));
    };
    addEventListener("keydown", record, { capture: true });
  }
} catch {
  // The browser forbids storage, so no input arrives.
}
