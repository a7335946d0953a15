/** Makes elements. A string always becomes a text node, so nothing from a file can be markup. */

type Child = Node | string | false | undefined;
type Attributes = Readonly<Record<string, string | number>>;

export function html<K extends keyof HTMLElementTagNameMap>(
  tag: K,
  attributes: Attributes = {},
  ...children: Child[]
): HTMLElementTagNameMap[K] {
  return filled(document.createElement(tag), attributes, children);
}

export function svg(tag: string, attributes: Attributes = {}, ...children: Child[]): SVGElement {
  return filled(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

function filled<E extends Element>(element: E, attributes: Attributes, children: Child[]): E {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children.filter((child) => child !== false && child !== undefined));
  return element;
}

/** Returns an element that the page must have. */
export function byId<E extends HTMLElement>(id: string, type: new () => E): E {
  const element = document.getElementById(id);
  if (element instanceof type) return element;
  throw new Error(`the page has no #${id}`);
}

/**
 * Returns a sentence of `../wording` in which the signers' own texts are set apart.
 *
 * Such a text stands between double quotes and has none itself: see `phrases.ts`.
 */
export function sentence(text: string): Child[] {
  return text
    .split(/("[^"]*")/)
    .map((part, index) => (index % 2 ? html("bdi", { class: "quoted" }, part) : part));
}

/** Returns a list of such sentences. */
export function bullets(sentences: readonly string[]): HTMLUListElement {
  return html("ul", {}, ...sentences.map((each) => html("li", {}, ...sentence(each))));
}
