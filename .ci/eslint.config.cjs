const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  js.configs.recommended,
  { rules: { eqeqeq: ["error", "smart"], "no-var": "error", "prefer-const": "error" } },
  // Browser tests run in Node.js, and send functions to the page.
  { files: ["**/src/**", "tests/page/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["**/src/**"], languageOptions: { globals: globals.node } },
];
