import Base
import Flags
import HTTP

/// Tab completion. The shell runs the program with the line typed so far in `COMP_LINE`.
struct Completion {
  let dispatcher: Dispatcher

  /// The words that could replace the last one of `line`, sorted.
  func candidates(for line: Substring) -> [String] {
    var words = line.split(separator: " ", omittingEmptySubsequences: false).dropFirst().map(String.init)
    let last = words.popLast() ?? ""
    words.removeAll(where: \.isEmpty)
    let path = Array(words.prefix { !$0.hasPrefix("-") })
    guard let command = dispatcher.command(for: path) else {
      return dispatcher.names(after: path).filter { $0.hasPrefix(last) }
    }
    let rest = Array(words.dropFirst(command.words.count))
    return Set(candidates(of: command, after: rest, last)).sorted()
  }

  private func candidates(of command: Subcommand, after words: [String], _ last: String) -> [String] {
    let options = command.commandLine.options
    func option(_ word: some StringProtocol) -> Option? {
      word.hasPrefix("-") ? options.first { $0.name == word.drop { $0 == "-" } } : nil
    }
    if last.hasPrefix("-") {
      guard let equals = last.firstIndex(of: "=") else {
        let dashes = String(last.prefix { $0 == "-" })
        return options.map { dashes + $0.name }.filter { $0.hasPrefix(last) }
      }
      // The shell splits words at `=`, so the candidates must hold only the value, without the flag.
      let value = String(last[equals...].dropFirst())
      return option(last[..<equals]).map { values(of: $0, value, command, words) } ?? []
    }
    if let pending = words.last.flatMap({ option($0) }), !pending.isSwitch {
      return values(of: pending, last, command, Array(words.dropLast()))
    }
    guard let flags = try? command.flags(words) else { return [] }
    if command.takesApplication, !flags.bool(.job) { return subjects(after: flags.arguments, last, command, words) }
    let usage = command.commandLine.usage
    // Only the first argument is completed, unless the command takes a list of jobs or paths.
    guard flags.arguments.isEmpty || usage.hasSuffix("<job>...") || usage.contains("<path>...") else { return [] }
    if flags.bool(.job) { return search("jobs", last, command, words) }
    // The first placeholder in the usage line, such as `<job>`, tells what kind of argument is expected.
    let first = usage.replacing("-name <name>", with: "").drop { $0 != "<" }.dropFirst().prefix { $0 != ">" }
    if command.words[0] == "var", first != "file" { return search("vars", last, command, words) }
    if ["path", "file", "input"].contains(first) { return command.name == "operator api" ? [] : files(last) }
    if command.name == "volume status" { return search("host_volumes", last, command, words) }
    return Self.contexts[String(first), default: []].flatMap { search($0, last, command, words) }
  }

  /// The applications, and the services of the one that is named or in this folder.
  private func subjects(after arguments: [String], _ prefix: String, _ command: Subcommand, _ words: [String])
    -> [String]
  {
    guard arguments.count <= 1, let (call, client) = connect(command, words) else { return [] }
    let application = arguments.first ?? (try? FolderApplication.name(call))
    let takesService = !["rollback", "remove", "stop", "ui"].contains(command.name)
    let services = (takesService ? application : nil).flatMap { try? Subject.services(of: $0, client) } ?? []
    let takesID = ["logs", "exec", "status", "ui"].contains(command.name) && Identifier(prefix).mayBeID
    let contexts = arguments.isEmpty ? ["jobs"] + (takesID ? ["allocs"] : []) : []
    return services.filter { $0.hasPrefix(prefix) }.map(\.shellQuoted)
      + contexts.flatMap { search($0, prefix, command, words) }
  }

  /// Maps the placeholders of usage lines to `/v1/search` contexts.
  private static let contexts: [String: [String]] = [
    "job": ["jobs"], "job id": ["jobs"], "job_id": ["jobs"], "parameterized job": ["jobs"], "allocation": ["allocs"],
    "alloc-id": ["allocs"], "node": ["nodes"], "evaluation": ["evals"], "deployment id": ["deployment"],
    "namespace": ["namespaces"], "node-pool": ["node_pools"], "volume": ["host_volumes"],
    "vol id": ["host_volumes"], "volume or copy": ["host_volumes"],
  ]

  private func values(of option: Option, _ prefix: String, _ command: Subcommand, _ words: [String]) -> [String] {
    if case .choice(let choices) = option.kind { return choices.filter { $0.hasPrefix(prefix) } }
    if option.name == FlagName.cluster.rawValue {
      return SavedClusters(dispatcher.environment)?.names.filter { $0.hasPrefix(prefix) } ?? []
    }
    let name = String(option.value.dropFirst().dropLast())
    if name == "path" { return files(prefix) }
    return Self.contexts[name, default: []].flatMap { search($0, prefix, command, words) }
  }

  /// Asks `/v1/search` for candidates. Errors are dropped, since they would appear in the middle of the user's line.
  private func search(_ context: String, _ prefix: String, _ command: Subcommand, _ words: [String]) -> [String] {
    // The `<node>` of `server force-leave` is a server, and the search finds only client nodes.
    guard command.name != "server force-leave", let client = connect(command, words)?.client else { return [] }
    // The search knows only the IDs of hosts and volumes, while people know their names.
    let names: [String]? =
      switch context {
      case "nodes": try? client.list("/v1/nodes", of: NodeView.self).map(\.name)
      case "host_volumes": try? VolumeKind.host.list(client).map(\.name)
      default: nil
      }
    if let found = names?.filter({ $0.hasPrefix(prefix) }), !found.isEmpty { return found.map(\.shellQuoted) }
    guard
      let answer = try? client.json(
        client.put("/v1/search", [], RequestBody<SearchField>([.context: .string(context), .prefix: .string(prefix)]))
      ).as(SearchReplyView.self)
    else { return [] }
    // Quote the names, because other users choose them and the shell inserts them verbatim.
    return answer.matches.json.texts(context).filter { $0.hasPrefix(prefix) }.map(\.shellQuoted)
  }

  private func connect(_ command: Subcommand, _ words: [String]) -> (call: Invocation, client: APIClient)? {
    // The environment is already that of the chosen cluster, whose names would be the wrong ones.
    guard let call = dispatcher.silentInvocation(command, words), !call.flags.isGiven(.cluster) else { return nil }
    return call.client().map { (call, $0.withShortTimeouts) }
  }

  private func files(_ prefix: String) -> [String] {
    let folder = prefix.lastIndex(of: "/").map { String(prefix[...$0]) } ?? ""
    let start = prefix.dropFirst(folder.count)
    let names = listDirectory(dispatcher.system.absolute(folder)).filter {
      $0.hasPrefix(start) && (!$0.hasPrefix(".") || !start.isEmpty)
    }
    // Offer a sole directory's entries too, so that the shell stops at the slash instead of ending the word.
    guard names.count == 1, names[0].hasSuffix("/") else { return names.map { (folder + $0).shellQuoted } }
    let inner = folder + names[0]
    return ([inner] + listDirectory(dispatcher.system.absolute(inner)).map { inner + $0 }).map(\.shellQuoted)
  }

  // MARK: Installing

  /// The options that add completion to the user's shell, or remove it.
  static let installFlags = ["autocomplete-install": true, "autocomplete-uninstall": false]

  private static let startupLines: KeyValuePairs<String, String> = [
    ".bashrc": "complete -o default -C nomad nomad",
    ".zshrc": "autoload -U +X bashcompinit && bashcompinit && complete -o default -C nomad nomad",
  ]

  /// Edits the startup files that exist, and returns the exit code.
  func setInstalled(_ isWanted: Bool) -> Int32 {
    let console = dispatcher.console
    let home = dispatcher.environment("HOME") ?? ""
    let found = Self.startupLines.filter { fileExists(home + "/" + $0.key) }
    guard !found.isEmpty else {
      console.error("There is no ~/.bashrc or ~/.zshrc. This line turns completion on: \(Self.startupLines[0].value)")
      return 1
    }
    for (name, line) in found {
      let path = home + "/" + name
      do throws(SystemError) {
        let old = try readFile(path)
        let lineBytes = Array((line + "\n").utf8)
        let newline: [UInt8] = old.isEmpty || old.last == UInt8(ascii: "\n") ? [] : [UInt8(ascii: "\n")]
        var new = old.replacing(lineBytes, with: [UInt8]())
        // If removing the line shortened the file, completion is already installed.
        if isWanted { new = new.count < old.count ? old : old + newline + lineBytes }
        if new != old { try overwriteFile(path, new) }
      } catch {
        console.error("Error changing \(path): \(error.text)")
        return 1
      }
      console.print("Completion is \(isWanted ? "on" : "off") in \(path), for new shells")
    }
    return 0
  }
}
