import History
import Testing

@Suite struct LastWordsTests {
  @Test func `last words are a few plain lines`() {
    let lines = ["a", "b", "c", "", "d", "\u{1B}[31mfatal\u{1B}[0m", "e", "d"]
    #expect(LastWords(lines).lines == ["b", "c", "fatal", "e", "d"])
  }

  /// A line that begins with `!` must be kept, and one that begins with `*` stands for twenty that differ in `%`.
  private static let endings: [String: [String]] = [
    "Node.js": [
      "/app/db.js:3", "  throw error;", "  ^", "", "!Error: connect ECONNREFUSED", "!    at connect (/app/db.js:3:9)",
      "*    at step% (node:internal/main:%:1)", "  code: 'ECONNREFUSED'", "}", "", "!Node.js v22.11.0",
    ],
    "Node.js without a module": [
      "  throw err;", "  ^", "", "!Error: Cannot find module 'left-pad'", "Require stack:", "- /app/web.js",
      "*    at step% (node:internal/main:%:1)", "  code: 'MODULE_NOT_FOUND',", "}", "", "Node.js v20.20.2",
    ],
    "Node.js under Yarn": [
      "!TypeError: x is not a function", "*    at step% (/app/a.js:%:1)", "", "Node.js v22.11.0",
      "error Command failed with exit code 1.", "info Visit the documentation.", "Done in 2s.", "Stopping.",
    ],
    "Python": [
      "Traceback (most recent call last):", "*  File \"/app/a.py\", line %, in step", "!  File \"/app/db.py\", line 3",
      "!    url = os.environ['URL']", "          ~~~~~~~~~~^^^^^^^", "!KeyError: 'URL'",
    ],
    "Python under Gunicorn": [
      "Traceback (most recent call last):", "*  File \"/app/a.py\", line %, in step", "!ImportError: no module",
      "[7] [INFO] Worker exiting", "[1] [ERROR] Worker exited with code 3", "[1] [ERROR] Worker 8 was stopped",
      "[1] [ERROR] Shutting down", "![1] [ERROR] Reason: Worker failed to boot.",
    ],
    "Go": [
      "!panic: runtime error: invalid memory address", "[signal SIGSEGV: segmentation violation]", "",
      "goroutine 1 [running]:", "!main.open(0x0)", "!\t/app/db.go:8 +0x1d",
      "*goroutine % [select]:\nnet/http.(*conn).serve(0x%)\n\t/go/server.go:% +0x1\ncreated by main.run\n\t/app/a.go:%",
    ],
    "Java": [
      "!Exception in thread \"main\" java.lang.IllegalStateException: no pool", "*\tat shop.App.step(App.java:%)",
      "!Caused by: java.net.ConnectException", "!\tat shop.Db.open(Db.java:3)", "*\tat shop.Db.step%(Db.java:9)",
      "\t... 20 more",
    ],
    "Ruby": ["!/app/db.rb:3:in 'open': no database (RuntimeError)", "*\tfrom /app/a.rb:%:in 'step'"],
    "Rake": ["rake aborted!", "!KeyError: key not found", "*/app/a.rb:%:in 'step'", "Tasks: TOP => db:migrate"],
    "Rust": [
      "!thread 'main' panicked at src/main.rs:2:5:", "!no database", "stack backtrace:",
      "*  %: shop::step\n             at ./src/a.rs:%:5", "note: Some details are omitted.",
    ],
    "PHP": [
      "!PHP Fatal error:  Uncaught PDOException: refused in /app/db.php:3", "Stack trace:", "*#% /app/a.php(7): step()",
      "!  thrown in /app/db.php on line 3",
    ],
    "an indented list": ["The settings are wrong:", "*  - setting % is unknown", "!  - the port is missing"],
    "an error that was outlived": ["Error: slow", "    at a (/a.js:1:1)", "*GET /% 200", "!a", "!b", "!c", "!d", "!e"],
  ]

  @Test(arguments: endings.keys.sorted()) func `the frames of a trace do not push out its error`(name: String) {
    let ending = Self.endings[name] ?? []
    let output = (["*started part %"] + ending).flatMap { line -> [String] in
      guard line.hasPrefix("*") else { return [String(line.trimmingPrefix("!"))] }
      return (10..<30).flatMap { line.dropFirst().replacing("%", with: "\($0)").split(separator: "\n") }.map { "\($0)" }
    }
    let wanted = ending.filter { $0.hasPrefix("!") }.map { LastWords.plain(String($0.dropFirst())) }
    let kept = LastWords(output).lines
    #expect(kept.filter(wanted.contains) == wanted && kept.count == 5)
    // The server chooses again among what a host has sent.
    #expect(LastWords(kept).lines == kept)
  }
}
