// Leads a visitor to its own company's explorer. Only the browser remembers where that is.
const form = document.getElementById("take-over");
const field = form.elements.explorer;
try {
  field.value = localStorage.getItem("explorer") ?? "";
} catch {} // a browser may forbid storage
function explorer() {
  const typed = field.value.trim();
  try {
    const url = new URL(typed.includes("://") ? typed : `https://${typed}`);
    const isWeb = ["https:", "http:"].includes(url.protocol) && !/\s/.test(typed);
    return isWeb ? url.origin + url.pathname.replace(/\/+$/, "") : null;
  } catch {
    return null;
  }
}
field.addEventListener("input", () => field.setCustomValidity(""));
form.addEventListener("submit", (event) => {
  event.preventDefault();
  const base = explorer();
  if (!base) {
    field.setCustomValidity("Enter an address such as ledger.example.com.");
    field.reportValidity();
    return;
  }
  try {
    localStorage.setItem("explorer", base);
  } catch {}
  location.assign(`${base}/scan?twin=${encodeURIComponent(form.dataset.item)}`);
});
form.hidden = false;
