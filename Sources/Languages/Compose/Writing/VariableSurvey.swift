import Base
import IngressRecords

/// Follows each variable to the places that use it, by what their `TracedText`s know. Make it once the job is written.
///
/// `nomad env` can change a variable if each of its uses is a whole entry of an environment, or is hidden as one item
/// that has nothing but its value. Any other use fixes the variable, so a key that nobody has thought about is safe.
struct VariableSurvey {
  private typealias Reference = TracedText.Reference
  private typealias Fallback = VariableWiring.Fallback

  private struct Use {
    /// Nil for a part of a text. That has no fallbacks, because a deploy would leave no item in their place.
    let slot: String?
    /// The secret that has the value now.
    let secret: String?
    var ifEmpty: Fallback?
    var ifUnset: Fallback?
  }

  private let converter: ComposeConverter
  private var uses: [String: [Use]] = [:]
  private var fixed: Set<String> = []
  /// The references of the job that have found no variable, and have no default.
  private var missing: [Reference] = []
  /// The variables that are the content of a secret or a config.
  private var contents: Set<String> = []
  private var splitPasswords: [ComposeError] = []

  private var project: ComposeProject { converter.project }
  private var secrets: ComposeSecrets { converter.secrets }

  init(_ converter: ComposeConverter) throws {
    self.converter = converter
    fix(project.choices)
    for (key, value) in project.root.members where key != "services" && !key.hasPrefix("x-") { fix(value) }
    for (_, label) in converter.replaced.flatMap(\.labels) { fix(label) }
    for service in converter.services { try follow(service) }
  }

  // MARK: Results

  /// Why a value would not arrive as it is written; nil if all do. It shows no name from a file of variables, where
  /// that may be the rest of a password.
  var mutilation: ComposeError? {
    if let cut = missing.first(where: \.isInFileOfVariables) {
      return ComposeError(
        "This value would be cut at a $, which begins the name of a variable that is not set. Put it in single "
          + "quotes, as in NAME='a$b', or set that variable.", at: cut.place)
    }
    if let cut = missing.first(where: \.isInWord) {
      return ComposeError(
        "This text would be cut at a $, which begins the name of a variable that is not set. Write $$ for a dollar "
          + "sign, or set that variable.", at: cut.place)
    }
    guard let first = missing.first else { return splitPasswords.first }
    let names = missing.map(\.name).distinct
    return ComposeError(
      "\(names.joined(separator: ", ")) \(names.count == 1 ? "is" : "are") not set, and would be empty. Set each in "
        + ".env, where \(first.name)= leaves it empty on purpose. Write $$ for a dollar sign.", at: first.place)
  }

  var wiring: VariableWiring {
    let host = converter.host
    var wiring = VariableWiring()
    wiring.fixed = fixed
    wiring.referenced = Set((project.variables.uses + project.variables.passed).map(\.name)).union(contents)
      .filter { !$0.hasPrefix("COMPOSE_") }
    if !wiring.referenced.isEmpty { wiring.readers[".env"] = [] }
    var settable = project.readsUsualVariables ? wiring.referenced : []
    for (path, file) in project.variableFiles {
      let (key, text) = (host.key(of: path), host.text(path) ?? host.substitute(for: path))
      wiring.mounted[key] = secrets.items.first { $0.value == text }?.name
      // `nomad env` writes neither raw lines, nor a mounted file that is no secret.
      let isFixed = file.isRaw || wiring.mounted[key] == nil && converter.mounts.contains { $0.source == "./" + key }
      let readers = converter.services.map(\.name).filter { !isFixed && file.readers.contains($0) }
      wiring.readers[key] = readers.map { "\($0)/\($0)/" }.sorted()
      if isFixed { wiring.fixed.formUnion(file.names) } else { settable.formUnion(file.names) }
    }
    var taken = Set(secrets.items.map(\.name))
    for (name, all) in uses.sorted(by: { $0.key < $1.key }) where settable.contains(name) && EnvFile.isSettable(name) {
      let inside = all.filter { $0.slot == nil }
      if Set(inside.map(\.secret)).count > 1 { wiring.fixed.insert(name) }
      guard !wiring.fixed.contains(name) else { continue }
      let stored = (inside + all).lazy.compactMap(\.secret).first
      let secret = stored ?? taken.insert(ComposeSecrets.spelled(name).unlike(taken, separator: "_")).memberAfterInsert
      let slots = Set(all.compactMap(\.slot))
      var route = VariableWiring.Route(secret: secret, slots: slots.sorted())
      if wiring.referenced.contains(name) {
        (route.ifEmpty, route.ifUnset) = (Self.fallbacks(of: all, \.ifEmpty), Self.fallbacks(of: all, \.ifUnset))
      }
      wiring.routes[name] = route
    }
    return wiring
  }

  /// Nil unless each use has one, and the route's one secret can hold those that are hidden.
  private static func fallbacks(of uses: [Use], _ part: (Use) -> Fallback?) -> [String: Fallback]? {
    var result: [String: Fallback] = [:]
    var hidden: Set<String> = []
    for use in uses {
      guard let slot = use.slot, let fallback = part(use) else { return nil }
      if case .secret(let value) = fallback { hidden.insert(value) }
      result[slot] = fallback
    }
    return hidden.count > 1 ? nil : result
  }

  // MARK: Uses that only a deploy can change

  private mutating func fix(_ references: [Reference]) {
    fixed.formUnion(references.map(\.name))
    missing += references.filter(\.isMissing)
  }

  private mutating func fix(_ value: ComposeValue) {
    fix(value.references)
    fixed.formUnion(value.tracedName.sources.map(\.name))
  }

  /// For a variable that a key names, and does not refer to.
  private mutating func fix(variable name: String) {
    fixed.insert(name)
    fix(project.variables.traced(name)?.references ?? [])
  }

  // MARK: Services

  private mutating func follow(_ service: ComposeService) throws {
    for (key, value) in service.value.members {
      switch key {
      case "environment": followEnvironment(value, of: service)
      case "command", "entrypoint": try followCommand(value, of: service)
      case "labels": for (name, label) in value.members { followLabel(name, label) }
      case "healthcheck":
        for (name, part) in value.members where name != "test" { fix(part) }
        let words = Array(service.tracedCheck.dropFirst())
        let spans = secrets.spans(ofWords: words, owner: service.name + "_CHECK")
        followParts(value.peek("test")?.references ?? [], in: Array(zip(words, spans)))
        fixed.formUnion(service.tracedCheck.prefix(1).flatMap(\.sources).map(\.name))
      default: if !key.hasPrefix("x-") || key.isOne(of: "x-host x-schedule") { fix(value) }
      }
    }
    let build = service.value.peek("build")
    for (name, value) in build?.peek("args")?.members ?? [] where value.text == nil { fix(variable: name) }
    for (_, variable) in variables(inFiles: build?.peek("secrets"), of: "secrets") { fix(variable: variable) }
    for kind in ["secrets", "configs"] {
      for (file, variable) in variables(inFiles: service.value.peek(kind), of: kind) {
        let value = project.variables.traced(variable) ?? TracedText()
        fix(value.references)
        contents.insert(variable)
        guard let secret = secrets.name(of: value.text, storedAs: file) else {
          fixed.insert(variable)
          continue
        }
        uses[variable, default: []].append(Use(slot: nil, secret: secret))
      }
    }
  }

  /// Those of the listed `secrets` or `configs` whose content is a variable.
  private func variables(inFiles list: ComposeValue?, of kind: String) -> [(file: String, variable: String)] {
    (list?.elements ?? []).compactMap { ($0.peek("source") ?? $0).text }.compactMap { file in
      project.root.peek(kind)?.peek(file)?.peek("environment")?.text.map { (file, $0) }
    }
  }

  private mutating func followEnvironment(_ environment: ComposeValue, of service: ComposeService) {
    let prefix = "\(service.name)/\(service.name)/"
    for name in project.unsetEntries[service.name] ?? [] {
      uses[name, default: []].append(Use(slot: prefix + name, secret: nil, ifEmpty: .text(""), ifUnset: .absent))
    }
    for (name, value) in environment.members {
      let text = value.traced
      var references = text.references
      fixed.formUnion(value.tracedName.sources.map(\.name))
      let whole = value.isFromEnvFile ? Reference(passing: name, at: value.place) : text.wholeReference
      if let whole {
        missing += references.filter { $0.name == whole.name && $0.isMissing }
        references.removeAll { $0.name == whole.name }
        var use = Use(slot: prefix + name, secret: secrets.name(of: text.text, storedAs: whole.name))
        use.ifEmpty = whole.ifEmpty.map { fallback($0, of: whole.name, in: name) }
        use.ifUnset = whole.isPassed ? .absent : whole.ifUnset.map { fallback($0, of: whole.name, in: name) }
        uses[whole.name, default: []].append(use)
      }
      let spans = secrets.spans(ofVariable: name, text, isFromEnvFile: value.isFromEnvFile)
      followParts(references, in: [(text, spans.filter { $0.name != whole?.name })])
      // The value decides how a shell's check has to refer to this entry.
      if service.check.contains(where: { $0.includes("${\(name)}") }), text.text == text.text.shellQuoted {
        fixed.formUnion(text.references.map(\.name) + [whole?.name].compactMap { $0 })
      }
    }
  }

  private func fallback(_ value: String, of variable: String, in entry: String) -> Fallback {
    let spans = secrets.spans(ofVariable: entry, TracedText(value).named(variable, isDefault: true))
    return spans.isEmpty ? .text(value) : .secret(value)
  }

  private mutating func followLabel(_ name: String, _ label: ComposeValue) {
    let isTag = TraefikTags.isForTraefik(name) || name == ComposeService.accessLabel
    guard !isTag, label.tracedName.sources.isEmpty else { return fix(label) }
    followParts(label.references, in: [(label.traced, secrets.spans(ofVariable: name, label.traced))])
  }

  private mutating func followCommand(_ command: ComposeValue, of service: ComposeService) throws {
    let words = try command.tracedWords()
    followParts(command.references, in: Array(zip(words, secrets.spans(ofWords: words, owner: service.name))))
    // A line is cut into words after its variables are filled in, so outside of quotes a value decides their number.
    let line = command.traced
    fixed.formUnion(line.unquotedSources.map(\.name))
    for source in line.sources where secrets.isPassword(source) && !source.isDefault {
      guard !words.contains(where: { $0.text.includes(source.value) }) else { continue }
      let text =
        "\(source.name) has a space, a quote or a backslash, so this line would not pass it whole. Write the line as "
        + "a list, as in [\"serve\", \"${\(source.name)}\"]."
      splitPasswords.append(ComposeError(text, at: command.place))
    }
  }

  /// Follows references that are only a part of these texts, of which the spans are hidden.
  private mutating func followParts(_ references: [Reference], in texts: [(TracedText, [ComposeSecrets.Span])]) {
    missing += references.filter(\.isMissing)
    var found: [String: String] = [:]
    let names = Set(references.map(\.name))
    for (text, spans) in texts where !names.isEmpty || !spans.isEmpty {
      let (bytes, ranges) = (Array(text.text.utf8), text.rangesOfSources)
      let hidden = Dictionary(grouping: spans, by: \.name)
      for (source, own) in ranges where names.contains(source.name) {
        let isExact =
          own == hidden[source.name]?.map(\.range) && own.allSatisfy { $0.count == source.value.utf8.count }
        found[source.name] = isExact ? secrets.name(of: source.value, storedAs: source.name) : nil
        if found[source.name] == nil { fixed.insert(source.name) }
      }
      // A password that is written out shares the item of a variable with its name and value.
      for span in spans where !names.contains(span.name) {
        if project.variables.values[span.name] == bytes[span.range].text { fixed.insert(span.name) }
      }
    }
    for reference in references {
      guard reference.isFilled, let secret = found[reference.name] else {
        fixed.insert(reference.name)
        continue
      }
      uses[reference.name, default: []].append(Use(slot: nil, secret: secret))
    }
  }
}
