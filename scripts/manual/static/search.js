// Shows the passages that match the parameter q. search.py makes the index.
import * as pagefind from "../pagefind/pagefind.js";

const RESULTS_MAX = 20;
const COMPLETE_MAX = 4;
const QUERY_MAX = 200;
const WORDS_MAX = 10;
const FILLERS = new Set(
  ("a an and are can do does for from get how i in is it mean means me my of on or should take takes the " +
    "this to what when where which who why with").split(" "),
);

// Pagefind requires every word, but a question often has one that its answer lacks. So the passages
// with all words are followed by those with some, ranked by the sum of the words' scores.
async function find(query) {
  const typed = query.split(/[\s?]+/).filter(Boolean).slice(0, WORDS_MAX);
  const meaningful = typed.filter((word) => !FILLERS.has(word.toLowerCase()));
  const words = meaningful.length ? meaningful : typed;
  const search = async (text) => (await pagefind.search(text)).results;
  const ranked = new Map();
  for (const result of (await Promise.all(words.map(search))).flat()) {
    const score = result.score + (ranked.get(result.id)?.score ?? 0);
    ranked.set(result.id, { ...result, score });
  }
  const complete = (await search(words.join(" "))).slice(0, COMPLETE_MAX);
  for (const { id } of complete) ranked.delete(id);
  const results = [...complete, ...[...ranked.values()].sort((a, b) => b.score - a.score)];
  const passages = await Promise.all(results.slice(0, RESULTS_MAX).map((result) => result.data()));
  // A command that is typed by its name comes first, however many options dilute its passage.
  const isTyped = ({ meta }) => [typed.join(" "), `twinledger ${typed.join(" ")}`].includes(meta.title);
  return passages.sort((a, b) => isTyped(b) - isTyped(a));
}

function entry({ meta, excerpt }) {
  const [item, link, page, text] = ["li", "a", "span", "p"].map((tag) => document.createElement(tag));
  link.href = meta.link;
  link.textContent = meta.title;
  page.textContent = meta.page === meta.title ? "" : ` · ${meta.page}`;
  text.innerHTML = excerpt; // Pagefind escapes the manual's text, and adds only <mark>
  item.append(link, page, text);
  return item;
}

const query = (new URLSearchParams(location.search).get("q") ?? "").trim().slice(0, QUERY_MAX);
const status = document.getElementById("search-status");
for (const box of document.querySelectorAll("input[name=q]")) box.value = query;
status.textContent = query ? "Searching…" : "Type a task, a command, a call or an error code.";
if (query) {
  const passages = await find(query);
  status.textContent = passages.length ? "Results, best first:" : "Nothing was found. Try other words.";
  document.querySelector("ul.search").append(...passages.map(entry));
}
