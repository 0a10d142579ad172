// ESLint's recommended rules. TypeScript reports undefined names, because it knows the globals of browsers and Node.js.
const { configs } = require("@eslint/js");

module.exports = [configs.recommended, { rules: { "no-undef": "off" } }];
