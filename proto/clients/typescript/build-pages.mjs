/**
 * Builds src/page into the two files that the Python package ships. Run it by scripts/gen_verifier.
 *
 * The same sources always give the same bytes. With `--check` it writes nothing, and fails if a
 * committed file differs.
 */

import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { build } from "esbuild";

const ROOT = "../../..";
const VERIFIER = "node/twinledger/core/proofs/static/verifier.html";
const PUBLIC_SCRIPT = "node/twinledger/portal/public/static/verify.js";
/** Those that public.ts names, itself or through `describe.ts`. */
const PUBLIC_TEMPLATES = [
  "failure",
  "general_limits",
  "leaf_sentences",
  "limits[parts]",
  "signature",
  "when",
];
const SOURCES = ["src/core", "src/page", "src/v1", "src/verify", "src/wording"];

const read = (path) => readFileSync(path, "utf8");
const sha256 = (content, form) => createHash("sha256").update(content).digest(form);

/** tests/unit/packaging/test_built_pages.py computes the same, without Node.js. */
function sourcesDigest() {
  const paths = SOURCES.flatMap((folder) =>
    readdirSync(folder, { recursive: true }).map((name) => `${folder}/${name}`),
  ).filter((path) => /\.(ts|css|html)$/.test(path));
  const lines = [...paths, "build-pages.mjs", "package-lock.json"]
    .sort()
    .map((path) => `${sha256(readFileSync(path), "hex")}  ${path}\n`);
  return sha256(lines.join(""), "hex");
}

/** The errors' next steps name commands, so no page shows them. They would be a tenth of its size. */
const withoutAdvice = {
  name: "without-advice",
  setup: ({ onLoad }) =>
    onLoad({ filter: /core[\\/]codes\.ts$/ }, ({ path }) => ({
      contents: read(path).replace(/"nextStep": .*(?=\},$)/gm, '"nextStep": ""'),
      loader: "ts",
    })),
};

/** Keeps only some templates and those that they call. A phone would load all others in vain. */
const onlyTemplates = (roots) => ({
  name: "only-templates",
  setup: ({ onLoad }) =>
    onLoad({ filter: /wording[\\/]templates\.ts$/ }, ({ path }) => {
      const rows = read(path).match(/^ {2}\[".*/gm);
      const wanted = new Set(roots);
      const rowsOf = (name) =>
        rows.filter((it) =>
          [`"${name}"`, `"${name}[`].some((start) => it.startsWith(`  [${start}`)),
        );
      for (const name of wanted) {
        for (const [, called] of rowsOf(name)
          .join()
          .matchAll(/\["(?:call|variant)","(\w+)"/g))
          wanted.add(called);
      }
      // In the catalogue's order, on which `variants` depends.
      const kept = new Set([...wanted].flatMap(rowsOf));
      return {
        contents: `export const TEMPLATES = new Map([${rows.filter((it) => kept.has(it)).join("")}]);`,
      };
    }),
});

/** Returns the code of an entry point, and the paths of the files that went into it. */
async function bundle(entry, define = {}, plugins = []) {
  const { outputFiles, metafile } = await build({
    entryPoints: [`src/page/${entry}`],
    bundle: true,
    minify: true,
    format: "iife",
    target: "es2025",
    legalComments: "none",
    define,
    plugins: [withoutAdvice, ...plugins],
    write: false,
    metafile: true,
  });
  const [{ inputs }] = Object.values(metafile.outputs);
  return { code: outputFiles[0].text, inputs: Object.keys(inputs) };
}

/** Returns the notices of the libraries among these files, and the text of the Apache License. */
function licences(inputs) {
  const notices = new Set();
  for (const path of inputs.toSorted()) {
    const [folder, library] = /^node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path) ?? [];
    if (!folder) continue;
    // A library without such a file has its licence at the top of each source file.
    const notice = existsSync(`${folder}/LICENSE`)
      ? read(`${folder}/LICENSE`)
      : /^(\/\/.*\n)+?.*(under the|above) licen[sc]e\.\n/i
          .exec(read(path))?.[0]
          .replace(/^\/\/ ?/gm, "");
    if (!notice?.includes("Copyright")) throw new Error(`${path} has no licence`);
    notices.add(`It includes ${library}:\n\n${notice.trim()}`);
  }
  const own = "twinledger. Copyright The twinledger authors. Apache License 2.0, which follows.";
  return [own, ...notices, read(`${ROOT}/LICENSE`).trim()].join("\n\n\n");
}

async function verifier(stamp) {
  const worker = await bundle("worker.ts");
  const main = await bundle("main.ts", { WORKER_SOURCE: JSON.stringify(worker.code) });
  if (/<!--|<\/?script/i.test(main.code)) throw new Error("HTML would misread the script");
  const style = read("src/page/verifier.css");
  const policy = [
    "default-src 'none'",
    "connect-src 'none'",
    `script-src 'sha256-${sha256(main.code, "base64")}'`,
    `style-src 'sha256-${sha256(style, "base64")}'`,
    "worker-src blob:",
    "img-src data:",
    "base-uri 'none'",
    "form-action 'none'",
  ].join("; ");
  const parts = {
    stamp,
    policy,
    style: `<style>${style}</style>`,
    script: `<script>${main.code}</script>`,
    licences: licences([...worker.inputs, ...main.inputs])
      .replaceAll("&", "&amp;")
      .replaceAll("<", "&lt;"),
  };
  return read("src/page/verifier.html").replace(
    /\{\{(\w+)\}\}|<!-- (style|script) -->/g,
    (_, text, element) => parts[text ?? element],
  );
}

async function publicScript(stamp) {
  const { code, inputs } = await bundle("public.ts", {}, [onlyTemplates(PUBLIC_TEMPLATES)]);
  return `// ${stamp}\n${code}/*\n${licences(inputs)}\n*/\n`;
}

const stamp = `Generated by scripts/gen_verifier from sources ${sourcesDigest()}. DO NOT EDIT.`;
for (const [path, make] of [
  [VERIFIER, verifier],
  [PUBLIC_SCRIPT, publicScript],
]) {
  const [target, content] = [`${ROOT}/${path}`, await make(stamp)];
  if (!process.argv.includes("--check")) {
    mkdirSync(dirname(target), { recursive: true });
    writeFileSync(target, content);
  } else if (!existsSync(target) || read(target) !== content) {
    console.error(`${path} is stale: run scripts/gen_verifier`);
    process.exitCode = 1;
  }
}
