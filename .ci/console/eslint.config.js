// Rules for the JavaScript of the console and the examples. .ci/run runs eslint in the root of the repository.

import js from "@eslint/js";
import globals from "globals";

export default [
  { ignores: ["console/static/lib/"] },
  js.configs.recommended,
  {
    languageOptions: { globals: { ...globals.browser, uPlot: "readonly" } },
    rules: {
      eqeqeq: "error",
      "no-eval": "error",
      "no-implied-eval": "error",
      "no-new-func": "error",
      "no-var": "error",
      "prefer-const": "error",
      "no-restricted-syntax": ["error", {
        selector: "Identifier[name=/^(innerHTML|outerHTML|insertAdjacentHTML|dangerouslySetInnerHTML)$/], TemplateElement[value.raw=/InnerHTML/i]",
        message: "Keys, values and names must stay text.",
      }],
    },
  },
  { files: ["examples/node/*.js"], languageOptions: { sourceType: "commonjs", globals: globals.node } },
];
