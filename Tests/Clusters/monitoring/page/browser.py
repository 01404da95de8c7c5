"""Debian's Chromium, used as a person would: by the words on buttons and fields."""
import base64
import pathlib
import re

from harness import Failure, eventually, expect, expect_in, sandbox, wait

# The visible control with this label: in the dialog if one is open, or else inside `scope`.
CONTROL = """
const [label, scope, mustWork] = arguments;
const within = document.querySelector('dialog[open]') ?? document.querySelector(scope);
const name = element => element.getAttribute('aria-label') ?? (element.labels?.[0] ?? element).innerText.trim();
const found = [...within?.querySelectorAll('a, button, input, select, textarea') ?? []]
  .filter(element => !mustWork || element.ariaDisabled !== 'true')
  .find(element => element.checkVisibility() && name(element) === label);
// Out from under a phone's menu.
found?.scrollIntoView({block: 'nearest'});
return found ?? null;
"""
# The page is live, so a control can move away or become disabled between aiming at it and the click. Until `endAiming`,
# a click that does not arrive at the enabled control has no effect.
AIM = """
const [control] = arguments;
let hasArrived = false;
function guard(event) {
  hasArrived ||= control.contains(event.target) && control.ariaDisabled !== 'true';
  if (hasArrived) return;
  event.preventDefault();
  event.stopImmediatePropagation();
}
addEventListener('click', guard, true);
window.endAiming = () => {
  removeEventListener('click', guard, true);
  return hasArrived;
};
"""
# The page polls these, and a poll can cross the end of its allocation, its node or the leader.
POLLS = r"/v1/(usage|client/allocation/[^/]+/(stats|checks))\b.* status of (404|500)"
# A poll of the timeline can also cross the end of the agent or of the token.
POLLS += r"|/v1/timeline\b.*(net::ERR_|status of 403)"
AUDIT = pathlib.Path(__file__).with_name("audit.js")


class Browser:
    def __init__(self):
        # Imported here, so that any Python can collect the tests.
        from selenium import webdriver
        from selenium.common.exceptions import WebDriverException
        options = webdriver.ChromeOptions()
        for flag in ("headless=new", "disable-smooth-scrolling", "no-sandbox", "disable-gpu", "no-proxy-server",
                     "disable-dev-shm-usage", "hide-scrollbars", "ignore-certificate-errors",
                     f"user-data-dir={sandbox.HOME}/browser"):
            options.add_argument(f"--{flag}")
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
        self.driver = webdriver.Chrome(service=webdriver.chrome.service.Service("chromedriver"), options=options)
        self.trouble = WebDriverException
        self.downloads = pathlib.Path(sandbox.HOME, "downloads")
        self.tool("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(self.downloads))
        self.look()

    def tool(self, method, **parameters):
        """A call of the DevTools protocol."""
        return self.driver.execute_cdp_cmd(method, parameters)

    def script(self, text, *arguments):
        return self.driver.execute_script(text, *arguments)

    def look(self, theme="light", width=1360, height=860):
        self.tool("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.tool("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])

    def open(self, agent, path=""):
        self.driver.get(f"{agent.url}/ui/{path}")

    def go(self, path):
        """Shows a path below /ui/ without loading the page again, as the browser's Back button does."""
        self.script("history.pushState(null, '', document.querySelector('.brand').pathname + arguments[0]);"
                    "dispatchEvent(new PopStateEvent('popstate'))", path)

    def path(self):
        return self.driver.current_url.partition("/ui/")[2]

    def text(self, scope="body"):
        texts = self.script("return [...document.querySelectorAll(arguments[0])].map(e => e.innerText)", scope)
        return "\n".join(texts)

    def count(self, selector):
        return self.script("return document.querySelectorAll(arguments[0]).length", selector)

    def until(self, attempt, seconds=40):
        """Repeats `attempt`, also when an element has been replaced under it."""
        def guarded():
            try:
                return attempt()
            except self.trouble as error:
                raise Failure(error.msg) from error

        return eventually(guarded, seconds, pause=0.1)

    def sees(self, *parts, scope="body", seconds=40):
        self.until(lambda: expect_in(self.text(scope), *parts), seconds)

    def misses(self, part, scope="body"):
        wait(f"{part!r} to go", lambda: part not in self.text(scope), 40)

    def has(self, selector, count):
        self.until(lambda: expect((selector, self.count(selector)), (selector, count)))

    def control(self, label, scope="body"):
        return self.script(CONTROL, label, scope) or expect(None, f"the control {label!r} in {scope}")

    def hit(self, element):
        """Clicks once, and fails if the click has missed."""
        self.script(AIM, element)
        try:
            element.click()
        finally:
            # A click that has loaded another document has arrived.
            has_arrived = self.script("return window.endAiming?.() ?? true")
        if not has_arrived:
            raise Failure("the click has missed its control")

    def click(self, label, scope="body"):
        def attempt():
            element = self.script(CONTROL, label, scope, True)
            return self.hit(element) if element else expect(None, f"the enabled control {label!r} in {scope}")

        self.until(attempt)

    def refuses(self, label, reason, scope="main"):
        """The button is disabled, and says why."""
        self.until(lambda: expect(self.control(label, scope).get_attribute("aria-disabled"), "true"))
        self.until(lambda: expect_in(self.control(label, scope).get_attribute("title"), reason))

    def fill(self, label, text):
        self.until(lambda: self.script("arguments[0].focus(); arguments[0].select()", self.control(label)))
        self.tool("Input.insertText", text=text)

    def choose(self, label, text):
        self.until(lambda: self.control(label).find_element("xpath", f"option[. = '{text}']").click())

    def press(self, *keys):
        self.driver.switch_to.active_element.send_keys(*keys)

    def focused(self):
        return self.script("return document.activeElement.innerText")

    def confirm(self, command):
        """Checks the command that the open dialog shows, and agrees."""
        self.until(lambda: expect(self.text("dialog .command"), command))
        self.until(lambda: self.hit(self.driver.find_element("css selector", "dialog footer button:last-child")))
        self.until(lambda: expect(self.text("dialog[open]"), ""))

    def act(self, label, command, scope="main"):
        def attempt():
            # A click misses if a notice comes or goes above the button at that moment, or an election disables it.
            if not self.count("dialog[open]"):
                self.click(label, scope)
            expect(self.count("dialog[open]"), 1)

        self.until(attempt)
        self.confirm(command)

    def downloaded(self, name):
        # Chromium may reserve the name with an empty file.
        return wait(f"the download of {name}", (self.downloads / name).read_text, 40, 0.05)

    def settle(self):
        """Waits until the page has all that it asked for."""
        self.until(lambda: expect(self.script(
            "return !!document.querySelector('h1') && !document.querySelector('.loading, p.editor')"), True))

    def audit(self):
        """Overflow, contrast, names and structure of what is shown."""
        self.until(lambda: expect((self.path(), self.script(AUDIT.read_text())), (self.path(), [])), 10)

    def expect_quiet(self, allowed=r"$^"):
        """The console has no exception, policy violation or failed request since the last call, but `allowed`."""
        said = [each["message"] for each in self.driver.get_log("browser") if each["level"] == "SEVERE"]
        expect([line for line in said if not re.search(f"{allowed}|{POLLS}", line)], [])

    def picture(self, file):
        pathlib.Path(file).write_bytes(base64.b64decode(self.tool("Page.captureScreenshot")["data"]))
