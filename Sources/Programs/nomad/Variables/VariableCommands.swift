import Flags
import HTTP
import Templates

/// The subcommands of `nomad var`.
enum VariableCommands {
  static var all: [Subcommand] {
    let template = Option(.template, .string, "<template>", "Template to use with -out=go-template.")
    let index = Option(.checkIndex, .string, "<index>", "Proceed only if the variable's modify index matches.")
    return [
      Subcommand(
        words: ["var", "list"], synopsis: "List the paths of variables, without their values",
        usage: "[options] <prefix>",
        help: "Lists the variables whose paths have this prefix.",
        options: [
          Option(.out, .string, "<format>", "json, table, terse or go-template."), template,
        ] + Paging.options, run: list),
      Subcommand(
        words: ["var", "get"], synopsis: "Show a variable's items", usage: "[options] <path>",
        help: "Prints a variable.",
        options: [
          Option(.out, .string, "<format>", "json, table, hcl, none or go-template."), template,
          Option(.item, .string, "<key>", "Show this item's value and nothing else."),
        ], run: get),
      Subcommand(
        words: ["var", "put"], synopsis: "Write a variable, replacing all its items",
        usage: "[options] <path> <key>=<value>... | @<file> | -",
        help: "Writes a variable, replacing all its items. A value of the form @<file> is read from that file.",
        options: [
          Option(.in, .string, "<format>", "Format of the file: hcl or json."), index,
          Option(.force, help: "Overwrite the variable regardless of its modify index."),
          Option(.out, .string, "<format>", "json, table, hcl, none or go-template."), template,
          JobCommands.verbose, Option(.yes, help: "Do not ask before deleting items."),
        ], run: put),
      Subcommand(
        words: ["var", "purge"], synopsis: "Delete a variable for good", usage: "[options] <path>",
        help: "Permanently deletes a variable.", options: [index], run: purge),
      VariableSetCommand.make(), VariableLockCommand.make(),
    ]
  }

  private static let formats = ["go-template", "hcl", "json", "none", "table"]

  /// The output format; by default a table on a terminal, otherwise JSON. `nil` after printing an error.
  private static func format(_ call: Invocation, of formats: [String]) -> String? {
    let hasTerminal = call.system.terminalSize() != nil
    let format = call.flags.ifGiven(.out, call.flags.string) ?? (hasTerminal ? "table" : "json")
    let hasTemplate = call.flags.isGiven(.template)
    if !formats.contains(format) {
      _ = call.failWithUsage("Invalid value for \"-out\"; valid values are [\(formats.joined(separator: ", "))]")
    } else if format == "go-template", !hasTemplate {
      _ = call.failWithUsage("Pass -template with -out=go-template")
    } else if format != "go-template", hasTemplate {
      _ = call.failWithUsage("Pass -out=go-template with -template")
    } else {
      return format
    }
    return nil
  }

  static func path(_ name: String) -> String { "/v1/var/" + name.percentEncoded(isPath: true) }

  // MARK: Read

  private static func list(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.failWithUsage("Give at most one prefix, after the options")
    }
    guard let format = format(call, of: ["go-template", "json", "table", "terse"]), let client = call.client()
    else { return 1 }
    if call.flags.isGiven(.filter) {
      call.console.error("A filter reads every variable; a prefix is quicker")
    }
    return call.attempt("Error retrieving vars") {
      let query = call.arguments.map { ("prefix", $0) } + Paging.query(call)
      let response = try client.send("GET", "/v1/vars", query)
      let variables = try client.json(response)
      let rows = variables.list(of: VariableView.self)
      let isTerse = format == "terse"
      switch format {
      case "json": call.console.print(variables.sorted.text(pretty: true), terminator: "")
      case "go-template": return printTemplate(variables, call)
      case _ where rows.isEmpty: call.console.print("No variables found")
      case _ where isTerse && client.namespace != "*":
        call.console.print(rows.map { $0.path }.joined(separator: "\n"))
      default:
        call.console.print(
          table(
            (isTerse ? [] : [["Namespace", "Path", "Last Updated"]])
              + rows.map {
                [$0.namespace, $0.path] + (isTerse ? [] : [$0.modifyTime.text])
              }))
      }
      if let token = response.headers.first(named: "x-nomad-nexttoken"), !token.isEmpty {
        call.console.error("Next page token: \(token)")
      }
      return 0
    }
  }

  private static func get(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <path>") }
    guard let format = format(call, of: formats), let client = call.client() else { return 1 }
    return call.attempt("Error retrieving variable") {
      let response = try client.sendUnchecked("GET", path(call.arguments[0]))
      if response.status == 404 { return call.fail("Variable not found") }
      guard response.status == 200 else { throw ClientError(response) }
      let variable = try client.json(response).as(VariableView.self)
      guard let key = call.flags.ifGiven(.item, call.flags.string) else { return print(variable, format, call) }
      guard let value = variable.items[key]?.string else {
        return call.fail("Variable does not contain \(key.goQuoted) item")
      }
      call.console.print(value, terminator: "")
      return 0
    }
  }

  private static func printTemplate(_ value: JSONValue, _ call: Invocation) -> Int32 {
    do throws(TemplateError) {
      call.console.print(try Template(call.flags.string(.template)).text(value))
      return 0
    } catch {
      return call.fail("template: format:\(error.line): \(error.text)")
    }
  }

  private static func print(_ variable: VariableView, _ format: String, _ call: Invocation) -> Int32 {
    let items = variable.items.map { (key: $0.name, value: $0.value.string ?? "") }
    switch format {
    case "none": break
    case "go-template": return printTemplate(variable.json, call)
    case "table":
      let times = (variable.createTime, variable.modifyTime)
      var pairs = [
        ("Namespace", variable.namespace), ("Path", variable.path), ("Create Time", times.0.text),
      ]
      if times.0.nanoseconds != times.1.nanoseconds { pairs.append(("Modify Time", times.1.text)) }
      call.console.print(keyValues(pairs + [("Check Index", variable.modifyIndex)]))
      call.console.section("Items", keyValues(items))
    case "hcl":
      call.console.print(
        """

        namespace    = \(variable.namespace.goQuoted)
        path         = \(variable.path.goQuoted)
        create_index = \(variable.createIndex)  # Set by server
        modify_index = \(variable.modifyIndex)  # Set by server; consulted for check-and-set
        create_time  = \(variable.createTime.nanoseconds)   # Set by server
        modify_time  = \(variable.modifyTime.nanoseconds)   # Set by server

        items = {
        \(items.map { "  \(Self.hclKey($0.key)) = \(Self.hclString($0.value))" }.joined(separator: "\n"))
        }

        """)
    default:
      // The `var` commands indent a variable's JSON by two spaces, so the encoder's four are halved.
      let lines = variable.json.text(pretty: true).split(separator: "\n", omittingEmptySubsequences: false)
      call.console.print(
        lines.map { line in line.dropFirst(line.prefix { $0 == " " }.count / 2) }.joined(separator: "\n"),
        terminator: "")
    }
    return 0
  }

  /// Quotes text as an HCL string, so that `var put` reads the same text back, and evaluates nothing in it.
  private static func hclString(_ text: String) -> String {
    var quoted = "\""
    var last: Unicode.Scalar = " "
    for scalar in text.unicodeScalars {
      switch scalar {
      case "\"", "\\": quoted += "\\" + String(scalar)
      case "\n": quoted += "\\n"
      // HCL escapes `${` as `$${`, and `%{` as `%%{`.
      case "{" where last == "$" || last == "%": quoted += String(last) + "{"
      case "\0"..<" ": quoted += "\\u" + scalar.value.digits(4, radix: 16)
      default: quoted.unicodeScalars.append(scalar)
      }
      last = scalar
    }
    return quoted + "\""
  }

  private static func hclKey(_ key: String) -> String {
    let isName =
      key.first?.isLetter == true && key.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
    // A bare `for` at the start of an HCL object would begin a for expression.
    return isName && key != "for" ? key : hclString(key)
  }

  // MARK: Change

  private static func put(_ call: inout Invocation) -> Int32 {
    guard let first = call.arguments.first else {
      return call.failWithUsage("Not enough arguments (expected >1, got 0)")
    }
    guard let format = format(call, of: formats) else { return 1 }
    var variable = VariableInput()
    var rest = call.arguments[...]
    do throws(SpecificationFile.Failure) {
      if first != "-", !first.hasPrefix("@") {
        variable.path = first
        rest.removeFirst()
        guard !rest.isEmpty else { return call.failWithUsage("Must supply data") }
      }
      if let source = rest.first, source == "-" || source.hasPrefix("@") {
        rest.removeFirst()
        try variable.read(source, format: call.flags.string(.in), call.system)
      }
      for argument in rest { try variable.add(argument, call) }
    } catch {
      return call.fail(error.text)
    }
    if let text = call.flags.ifGiven(.checkIndex, call.flags.string) {
      guard let index = Int64(text), index >= 0 else { return invalidIndex(text, call) }
      variable.index = index
    }
    guard var client = call.client() else { return 1 }
    if !variable.namespace.isEmpty, !call.flags.isGiven(.namespace) { client.namespace = variable.namespace }
    // A file states the whole variable, whereas items in arguments are easily taken for additions.
    if !variable.isFromFile, call.flags.bool(.force) || variable.index > 0 {
      let isConfirmed = ImpactWarnings(client, call).confirmUnlessScripted { check throws(ClientError) in
        try check.warningsForReplacing(path(variable.path), keys: variable.keys)
      }
      guard isConfirmed else { return 1 }
    }
    // The variable may be new, and a token may be allowed only to write it.
    let reader = ImpactWarnings(client, call).client
    let mayExist = call.flags.bool(.force) || variable.index > 0
    let former = mayExist ? try? reader.get(path(variable.path), as: VariableView.self) : nil
    return call.attempt("Error creating variable") {
      let query = call.flags.bool(.force) ? [] : [("cas", "\(variable.index)")]
      let body = variable.body.bytes
      let response = try client.sendUnchecked("PUT", path(variable.path), query, body: body)
      if response.status == 409 {
        let code = conflict(variable.index, try client.json(response).as(VariableView.self), call)
        call.console.printHint(
          "-force replaces all items. To keep the others: nomad var set \(variable.path) KEY=VALUE")
        return code
      }
      guard response.status == 200 else { throw ClientError(response) }
      let stored = try client.json(response).as(VariableView.self)
      if let former { adviseRestart(from: former, to: stored, reader, call) }
      // The items are secrets, so they appear on a screen only on request.
      let isOnScreen = call.system.terminalSize() != nil || call.console.reachesTerminal(.output)
      guard isOnScreen, !call.flags.isGiven(.out) else { return print(stored, format, call) }
      let verb = stored.createIndex == stored.modifyIndex ? "Created" : "Updated"
      call.console.print("\(verb) variable \(variable.path.goQuoted) with modify index \(stored.modifyIndex)")
      return 0
    }
  }

  private static func adviseRestart(
    from old: VariableView, to new: VariableView, _ client: APIClient, _ call: Invocation
  ) {
    let changed = old.items.filter { new.items[$0.name] != nil && new.items[$0.name] != $0.value }.map { $0.name }
    // Advice is optional, and a token for variables need not read jobs.
    guard !changed.isEmpty, let readers = try? VariableReader.all(of: new, items: changed, client) else { return }
    for reader in readers where !reader.groupsWithSecrets.isEmpty {
      call.console.printHint("Running tasks keep the old values until: \(reader.restartCommand(in: new.namespace))")
    }
  }

  private static func purge(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <path>") }
    let index = call.flags.ifGiven(.checkIndex, call.flags.string)
    if let index, UInt64(index) == nil { return invalidIndex(index, call) }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error purging variable") {
      let response = try client.sendUnchecked("DELETE", path(call.arguments[0]), index.map { [("cas", $0)] } ?? [])
      if response.status == 409 {
        return conflict(Int64(index ?? "") ?? 0, try client.json(response).as(VariableView.self), call)
      }
      guard (200..<300).contains(response.status) else { throw ClientError(response) }
      call.console.print("Successfully purged variable \"\(call.arguments[0])\"!")
      return 0
    }
  }

  private static func invalidIndex(_ text: String, _ call: Invocation) -> Int32 {
    call.fail("Invalid -check-index value \(text.goQuoted): not parsable as uint64")
  }

  private static func conflict(_ index: Int64, _ stored: VariableView, _ call: Invocation) -> Int32 {
    let current = stored.modifyIndex
    // The servers answer with an empty variable if only a lock is in the way.
    guard current != String(index) else {
      return call.fail("The variable is locked. Try again when its holder has released the lock, or it has expired.")
    }
    let text =
      "The variable is at index \(current), not \(index): it was changed at \(stored.modifyTime.text). To go ahead "
      + "anyway, write -check-index=\(current) before the path."
    let lines = wrapped(text, at: 80).split(separator: "\n").map { "    " + $0 }
    return call.fail("\nCheck-and-Set conflict\n\n\(lines.joined(separator: "\n"))\n")
  }
}

/// A variable assembled from arguments and files.
struct VariableInput {
  var path = ""
  var namespace = ""
  var index: Int64 = 0
  var items = JSONObject()
  private(set) var isFromFile = false

  init() {}

  var keys: Set<String> { Set(items.members.map { $0.name }) }

  var body: RequestBody<VariableField> {
    [.path: .string(path), .modifyIndex: .integer(index), .items: .object(items)]
  }

  /// Reads a whole variable from a file or standard input. A path given as an argument takes precedence.
  mutating func read(_ source: String, format: String, _ system: LocalSystem) throws(SpecificationFile.Failure) {
    let name = source == "-" ? "stdin" : String(source.dropFirst())
    let saved = try Self.text(Self.content(source == "-" ? nil : name, system), of: name)
    let bytes = Array(saved.trimmingPrefix(String.byteOrderMark).utf8)
    // Without `-in`, the input is JSON if its first byte after white space is a brace.
    let isJSON = format.isEmpty ? bytes.first { $0 > 0x20 } == UInt8(ascii: "{") : format == "json"
    let value: JSONValue
    if isJSON {
      guard let parsed = try? JSONValue(parsing: bytes) else {
        throw SpecificationFile.Failure(text: "Error parsing variable: \(name) is not JSON")
      }
      value = parsed
    } else {
      value = try SpecificationFile.read(bytes, name: name)
    }
    isFromFile = true
    if path.isEmpty { path = value["Path"]?.string ?? value.text("path") }
    namespace = value["Namespace"]?.string ?? value.text("namespace")
    index = value["ModifyIndex"]?.integer ?? value.integer("modify_index")
    items = value.block("Items") ?? value.block("items") ?? JSONObject()
    // A file without items may give the path for those in the arguments. Anything else in it was meant to be stored.
    let stray = value.object?.members.first { !Self.fileFields.contains($0.name) }
    if items.members.isEmpty, let stray {
      throw SpecificationFile.Failure(
        text: "Error parsing variable: \(stray.name.goQuoted) in \(name) would not be stored. Put the items in an "
          + "\"items\" block, or for JSON in an object named \"Items\".")
    }
  }

  private static let fileFields: Set<String> = [
    "Path", "Namespace", "Items", "Lock", "CreateIndex", "ModifyIndex", "CreateTime", "ModifyTime",
    "path", "namespace", "items", "create_index", "modify_index", "create_time", "modify_time",
  ]

  /// Adds `key=value`, `key=@file` or `key=-` for standard input. `key=` removes the item, and `\@` is a plain `@`.
  mutating func add(_ argument: String, _ call: Invocation) throws(SpecificationFile.Failure) {
    let halves = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
    guard halves.count == 2, !halves[0].isEmpty else {
      throw SpecificationFile.Failure(
        text: "Failed to parse K=V data: invalid key/value pair \(argument.goQuoted): format must be key=value")
    }
    let key = halves[0]
    let value = halves[1]
    guard !key.hasPrefix("-") else {
      throw SpecificationFile.Failure(
        text: "Options such as \(key) go before the path. An item of that name can only be given in a file.")
    }
    switch value {
    case "":
      // This is also what an unset variable of the shell looks like.
      call.console.error("Warning: The item \(key.goQuoted) is left out, because its value is empty.")
      items.members.removeAll { $0.name == key }
    case "-": items[key] = .string(try Self.text(Self.content(nil, call.system), of: "stdin"))
    case _ where value.hasPrefix("@"):
      let name = String(value.dropFirst())
      items[key] = .string(try Self.text(Self.content(name, call.system), of: name))
    default: items[key] = .string(value.hasPrefix("\\@") ? String(value.dropFirst()) : value)
    }
  }

  /// Items travel as JSON strings, which cannot hold other bytes than UTF-8.
  private static func text(_ bytes: [UInt8], of name: String) throws(SpecificationFile.Failure) -> String {
    guard let text = String(validating: bytes, as: UTF8.self) else {
      throw SpecificationFile.Failure(
        text: "Error reading \(name.goQuoted): a variable holds only UTF-8 text; encode other data, as with base64")
    }
    return text
  }

  /// Without a name, that of standard input.
  private static func content(_ name: String?, _ system: LocalSystem) throws(SpecificationFile.Failure) -> [UInt8] {
    do throws(SystemError) {
      guard let name else { return try system.input() }
      return try system.read(name)
    } catch {
      throw SpecificationFile.Failure(text: "Error reading \((name ?? "stdin").goQuoted): \(error.text)")
    }
  }
}
