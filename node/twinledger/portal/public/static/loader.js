// Fetches the large script only when Verify is pressed. It checks at once, and takes the button over.
const button = document.getElementById("verify-button");
const result = document.getElementById("verify-result");
function load() {
  result.dataset.state = "working";
  result.textContent = "Checking…";
  const script = document.createElement("script");
  script.src = button.dataset.script;
  script.onerror = () => {
    result.dataset.state = "unknown";
    result.textContent = "Not checked: the script did not load. Try again in a minute.";
    button.addEventListener("click", load, { once: true });
  };
  document.head.append(script);
}
button.addEventListener("click", load, { once: true });
button.hidden = false;
