// Shows the passages that match the parameter q. search.py makes the index.
import * as pagefind from "../pagefind/pagefind.js";

const RESULTS_MAX = 20;
const WORDS_MAX = 10;
const FILLERS = new Set(
  ("a an and are can do does for how i in is it mean means me my of on or should take takes the " +
    "this to what when where which who why with").split(" "),
);

// Pagefind requires every word. If that finds little, passages that lack one word follow.
async function find(query) {
  const typed = query.split(/[\s?]+/).filter(Boolean).slice(0, WORDS_MAX);
  const meaningful = typed.filter((word) => !FILLERS.has(word.toLowerCase()));
  const words = meaningful.length ? meaningful : typed;
  const search = async (some) => (await pagefind.search(some.join(" "))).results;
  let results = words.length ? await search(words) : [];
  if (results.length < RESULTS_MAX && words.length > 1) {
    const near = await Promise.all(words.map((_, at) => search(words.filter((_, i) => i !== at))));
    results = results.concat(near.flat().sort((a, b) => b.score - a.score));
  }
  const seen = new Set();
  const unique = results.filter(({ id }) => !seen.has(id) && seen.add(id));
  return Promise.all(unique.slice(0, RESULTS_MAX).map((result) => result.data()));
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

const query = new URLSearchParams(location.search).get("q") ?? "";
const status = document.getElementById("search-status");
document.querySelector("input.sidebar-search").value = query;
status.textContent = "Searching…";
const passages = await find(query);
status.textContent = passages.length ? `Results for “${query}”` : "Nothing was found. Try other words.";
document.querySelector("ul.search").append(...passages.map(entry));
