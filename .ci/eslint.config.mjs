// The recommended rules that matter for small scripts, without a package to install beside eslint.
const globals = ["process", "console", "Buffer", "setTimeout", "clearTimeout", "setInterval",
  "clearInterval", "setImmediate", "fetch", "URL", "performance", "AbortController"];
const browser = ["AbortSignal", "addEventListener", "Blob", "btoa", "crypto", "dispatchEvent", "document", "Event",
  "EventTarget", "getComputedStyle", "getSelection",
  "history", "isSecureContext", "localStorage", "location", "matchMedia", "navigator", "ReadableStream",
  "removeEventListener", "Response", "sessionStorage", "TextDecoderStream", "TextEncoder", "URLSearchParams"];
const readonly = (names) => Object.fromEntries(names.map((name) => [name, "readonly"]));

export default [{
  ignores: ["**/vendor/"],
}, {
  files: ["**/console/**/*.js"],
  languageOptions: { globals: readonly(browser) },
}, {
  languageOptions: { globals: readonly(globals) },
  linterOptions: { reportUnusedDisableDirectives: "error" },
  rules: {
    "constructor-super": "error",
    "eqeqeq": ["error", "always", { null: "ignore" }],
    "no-async-promise-executor": "error",
    "no-const-assign": "error",
    "no-dupe-keys": "error",
    "no-fallthrough": "error",
    "no-redeclare": "error",
    "no-undef": "error",
    "no-unreachable": "error",
    "no-unused-vars": "error",
    "no-var": "error",
    "prefer-const": "error",
    "require-yield": "error",
    "use-isnan": "error",
    "valid-typeof": "error",
  },
}];
