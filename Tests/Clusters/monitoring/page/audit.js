// The body of a function that lists what is wrong with the page as it is shown: for a phone, the eye or a reader.
const faults = new Set();
const all = selector => [...document.querySelectorAll(selector)]
  .filter(element => element.checkVisibility() && !element.closest('.screen, .CodeMirror-gutter-wrapper'));
const complain = (what, element) => faults.add(`${what}: ${element.cloneNode().outerHTML.slice(0, 100)}`);

const root = document.documentElement;
if (root.scrollWidth > root.clientWidth) faults.add(`${root.scrollWidth} px wide in ${root.clientWidth}`);
for (const box of all('.card:has(> table), dialog, .log')) {
  if (box.scrollWidth > box.clientWidth + 1) complain('scrolls sideways', box);
}
for (const label of all('.meter small')) {
  if (label.scrollWidth > label.clientWidth + 1) complain('overlaps its neighbour', label);
}

if (!root.lang || all('main').length !== 1 || all('h1').length !== 1) faults.add('needs lang, one main and one h1');
const ids = all('[id]').map(element => element.id);
if (new Set(ids).size < ids.length) faults.add('an id is used twice');
for (const control of all('a, button, input, select, textarea, th, [role=img]')) {
  const label = control.labels?.[0] ?? (control.matches('input, select, textarea') ? null : control);
  if (!control.getAttribute('aria-label') && !label?.textContent.trim()) complain('has no name', control);
}

// WCAG's contrast. A canvas resolves every notation of a colour, and lays one over the other.
const canvas = new OffscreenCanvas(1, 1).getContext('2d', {willReadFrequently: true});
function luminance(layers) {
  for (const colour of layers) {
    canvas.fillStyle = colour;
    canvas.fillRect(0, 0, 1, 1);
  }
  const [red, green, blue] = [...canvas.getImageData(0, 0, 1, 1).data]
    .map(byte => byte / 255).map(value => value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
  return 0.2126 * red + 0.7152 * green + 0.0722 * blue + 0.05;
}
const grounds = element => element ? [...grounds(element.parentElement), getComputedStyle(element).backgroundColor] : [];
const seen = new Set();
for (const element of all('body *')) {
  if (![...element.childNodes].some(node => node.nodeType === Node.TEXT_NODE && node.data.trim())) continue;
  if (element.closest('.spoken')) continue;
  const below = grounds(element), layers = [...below, getComputedStyle(element).color];
  if (seen.has(String(layers))) continue;
  seen.add(String(layers));
  const ratio = luminance(layers) / luminance(below);
  if (Math.max(ratio, 1 / ratio) < 4.5) complain(`contrast ${Math.max(ratio, 1 / ratio).toFixed(2)}`, element);
}
return [...faults];
