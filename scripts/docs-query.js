// docs-query.js SITE QUERY: prints the first results of a built site's search, as lines of location and title.
// It runs the site's own search worker, so the ranking is the one that a browser shows.
const fs = require("fs");
const vm = require("vm");

const [site, input] = process.argv.slice(2);
const folder = `${site}/assets/javascripts/workers`;
const worker = fs.readdirSync(folder).find((name) => /^search\..*\.js$/.test(name));
const index = JSON.parse(fs.readFileSync(`${site}/search.json`, "utf8"));

// The messages between the theme and its worker. The theme sends this filter while no tag is selected.
const [setup, ready, query, result] = [0, 1, 2, 3];
const filter = {
  input: { type: "operator", data: { operator: "and", operands: [] } },
  aggregation: { input: [{ type: "term", data: { field: "tags" } }] },
};

globalThis.self = {
  postMessage({ type, data }) {
    if (type === ready) {
      self.onmessage({ data: { type: query, data: { input, filter } } });
    } else if (type === result) {
      for (const { id } of data.items) console.log(`${index.items[id].location}  ${index.items[id].title}`);
    } else {
      throw new Error("the search worker has failed");
    }
  },
};
vm.runInThisContext(fs.readFileSync(`${folder}/${worker}`, "utf8"));
self.onmessage({ data: { type: setup, data: index } });
