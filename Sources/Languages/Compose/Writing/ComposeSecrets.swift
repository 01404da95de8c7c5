import JobFile

/// A text in which references to items of the job's variable stand for its secrets.
struct HiddenText: Equatable {
  enum Piece: Equatable {
    case literal(String)
    /// A position in `ComposeSecrets.items`.
    case secret(Int)
  }

  var pieces: [Piece]

  func joined(literal: (String) -> String, secret: (Int) -> String) -> String {
    pieces.map { piece in
      switch piece {
      case .literal(let text): literal(text)
      case .secret(let index): secret(index)
      }
    }.joined()
  }
}

/// Decides which parts of a text stay out of the job, and keeps them as the items of the job's variable.
///
/// A value is a *secret* because of where it comes from: all that the Compose file takes from the shell, from `.env`
/// or from an `env_file` is one. A *password* is a value that also looks like one, by its name, its form or its
/// surroundings. It is a secret even if the Compose file has it, is refused where the job cannot hide it, and is
/// recognised in other texts.
///
/// Calling order: `learn` and `declare` for every variable, `suspect`, and then `begin` for each service before its
/// texts are hidden.
final class ComposeSecrets {
  typealias Source = TracedText.Source
  typealias Run = TracedText.Run

  /// The bytes of a text that are to be hidden.
  struct Span {
    var range: Range<Int>
    /// What its item is named after.
    var name: String
    var isPassword: Bool
    /// The variable whose whole value it is.
    var source: Source?
  }

  struct Item {
    let name: String
    let value: String
    /// The name under which the job finds it; see `ComposeHost.secretItem`.
    let key: String
    var isPassword: Bool
    var readers: Set<String>
  }

  private(set) var items: [Item] = []
  /// By the bytes of an item's source and value, its position.
  private var positions: [[UInt8]: Int] = [:]
  private var takenNames: Set<String> = []
  private var service = ""
  /// Whether a variable with a value is a password, as far as that has been asked or declared.
  private var verdicts: [Source: Bool] = [:]
  private var passwords: [Source] = []
  private var learnt: Set<Source> = []
  /// A password such as `postgres` is also the name of other things, which must not change with it.
  var ordinaryWords: Set<String> = ["password", "secret", "postgres", "example"]
  private let key: (_ name: String, _ value: String) -> String
  private lazy var search: PasswordSearch = {
    var search = PasswordSearch()
    for known in passwords { search.add(known.value, named: known.name, isDistinctive: isDistinctive(known.value)) }
    return search
  }()

  init(key: @escaping (String, String) -> String) { self.key = key }

  // MARK: Which variables are passwords

  /// Remembers a password, to recognise it wherever else it stands.
  func learn(_ name: String, _ value: String) {
    let source = Source(name: name, value: value)
    guard learnt.insert(source).inserted else { return }
    if isPassword(source) {
      passwords.append(source)
    } else if SecretNames.isIdentity(name) {
      ordinaryWords.insert(value)
    }
  }

  /// Makes a variable a password, whatever its name.
  func declare(_ source: Source) {
    verdicts[source] = true
    passwords.append(source)
  }

  /// Makes the variables that serve as passwords in a text passwords, unless their values also name something.
  func suspect(_ spans: [Span]) {
    for span in spans where span.isPassword {
      guard let source = span.source, isDistinctive(source.value) else { continue }
      verdicts[Source(name: source.name, value: source.value)] = true
    }
  }

  func isPassword(_ given: Source) -> Bool {
    let source = Source(name: given.name, value: given.value)
    if let verdict = verdicts[source] { return verdict }
    let verdict = SecretNames.isSecret(source.name, source.value)
    verdicts[source] = verdict
    return verdict
  }

  private func isDistinctive(_ value: String) -> Bool {
    value.utf8.count >= PasswordSearch.shortestBytes && !ordinaryWords.contains(value)
  }

  // MARK: What to hide

  /// The whole value if its name says that it is a password, and otherwise the secrets in it.
  func spans(ofVariable name: String, _ value: TracedText, isFromEnvFile: Bool = false) -> [Span] {
    let own = Source(name: name, value: value.text)
    guard isPassword(own) else { return spans(in: value.runs, owner: name, within: isFromEnvFile ? own : nil) }
    return [whole(value, named: name)]
  }

  /// For each word of a command. A password that comes from no variable is named after `owner`.
  func spans(ofWords words: [TracedText], owner: String) -> [[Span]] {
    zip([""] + words.map(\.text), words).map { before, word in
      guard search.isPassword(word.text, afterOption: before) else { return spans(in: word.runs, owner: owner) }
      return [whole(word, named: owner + "_PASSWORD")]
    }
  }

  /// A file is searched for further passwords only if it has a secret, since few of its words announce one rightly.
  func spans(ofFile runs: [Run], named name: String) -> [Span] {
    var (all, text) = spansByOrigin(in: runs, within: nil)
    for (range, known) in search.knownValues(in: text, wholeWords: false) {
      all.append(Span(range: range, name: known, isPassword: true))
    }
    guard !all.isEmpty else { return [] }
    all += search.announcedValues(in: text, isFile: true).map {
      Span(range: $0, name: name + "_PASSWORD", isPassword: true)
    }
    return Self.merged(all, named: name + "_PASSWORD")
  }

  private func whole(_ value: TracedText, named name: String) -> Span {
    let (text, runs) = (value.text, value.runs)
    let source = runs.lazy.flatMap(\.sources).first { $0.value == text }
    let partly = runs.count == 1 ? runs[0].sources.first(where: isPassword) : nil
    return Span(range: 0..<text.utf8.count, name: (source ?? partly)?.name ?? name, isPassword: true, source: source)
  }

  /// `line` is the line of an `env_file` that the runs are the value of.
  private func spans(in runs: [Run], owner: String, within line: Source? = nil) -> [Span] {
    var (all, text) = spansByOrigin(in: runs, within: line)
    if all.count == 1, all[0].range.count == text.count { return all }
    let found = search.knownValues(in: text, wholeWords: true).map(\.range) + search.announcedValues(in: text)
    all += found.map { Span(range: $0, name: owner + "_PASSWORD", isPassword: true) }
    all = Self.merged(all, named: owner + "_PASSWORD")
    // After `$` or an open `${`, the client would not see a reference. So these become a part of the secret.
    for index in all.indices {
      let before = text[(index == 0 ? 0 : all[index - 1].range.upperBound)..<all[index].range.lowerBound]
      let open = before[(before.lastIndex(of: .ascii("}")) ?? before.startIndex)...]
      var start = open.indices.first { open[$0...].starts(with: "${".utf8) } ?? before.endIndex
      while start > before.startIndex, text[start - 1] == .ascii("$") { start -= 1 }
      guard start < before.endIndex else { continue }
      all[index].range = start..<all[index].range.upperBound
      all[index].name += "_PART"
    }
    return all
  }

  /// Also returns the text, with a byte that UTF-8 lacks in the place of these spans, so that no search looks inside.
  private func spansByOrigin(in runs: [Run], within line: Source?) -> (spans: [Span], text: [UInt8]) {
    var found: [(source: Source, range: Range<Int>)] = []
    var text: [UInt8] = []
    for run in runs where !run.text.isEmpty {
      let start = text.count
      text += run.text.utf8
      let given = run.sources.first { !$0.isDefault && $0.name != "COMPOSE_PROJECT_NAME" }
      guard let source = run.sources.first(where: isPassword) ?? line ?? given else { continue }
      if let last = found.last, last.source == source, last.range.upperBound == start,
        last.range.count < source.value.utf8.count
      {
        found[found.count - 1].range = last.range.lowerBound..<text.count
      } else {
        found.append((source, start..<text.count))
      }
    }
    let spans = found.map { source, range -> Span in
      let (isWhole, isNamed) = (range.count == source.value.utf8.count, isPassword(source))
      return Span(
        range: range, name: source.name + (isWhole || isNamed ? "" : "_PART"),
        isPassword: isNamed || !search.announcedValues(in: Array(text[range])).isEmpty, source: isWhole ? source : nil)
    }
    for span in spans { text.replaceSubrange(span.range, with: repeatElement(0xFF, count: span.range.count)) }
    return (spans, text)
  }

  /// Joins those that overlap. Of equal ones, the earlier in `all` gives the name.
  private static func merged(_ all: [Span], named name: String) -> [Span] {
    var result: [Span] = []
    for span in all.sorted(by: { $0.range.lowerBound < $1.range.lowerBound }) {
      guard let last = result.last, span.range.lowerBound < last.range.upperBound else {
        result.append(span)
        continue
      }
      if span.range.upperBound > last.range.upperBound {
        result[result.count - 1] = Span(
          range: last.range.lowerBound..<span.range.upperBound, name: name, isPassword: true)
      }
      if span.isPassword { result[result.count - 1].isPassword = true }
    }
    return result
  }

  /// Whether a password that was learnt stands in a text.
  func hasKnownPassword(in text: String) -> Bool {
    !search.knownValues(in: Array(text.utf8), wholeWords: true).isEmpty
  }

  // MARK: Hiding

  /// Names the service that reads what is stored from now on.
  func begin(_ service: String) { self.service = service }

  func hiding(_ spans: [Span], in text: String) -> HiddenText {
    guard !spans.isEmpty else { return HiddenText(pieces: [.literal(text)]) }
    let bytes = Array(text.utf8)
    var pieces: [HiddenText.Piece] = []
    var end = 0
    for span in spans {
      if end < span.range.lowerBound { pieces.append(.literal(bytes[end..<span.range.lowerBound].text)) }
      pieces.append(.secret(store(bytes[span.range].text, as: span.name, isPassword: span.isPassword)))
      end = span.range.upperBound
    }
    return HiddenText(pieces: pieces + (end < bytes.count ? [.literal(bytes[end...].text)] : []))
  }

  func hiding(variable name: String, _ value: ComposeValue) -> HiddenText {
    hiding(spans(ofVariable: name, value.traced, isFromEnvFile: value.isFromEnvFile), in: value.text ?? "")
  }

  /// The client would fill in its own variables in an environment's value, but not in that of a secret.
  func hiding(environmentVariable name: String, _ value: ComposeValue) -> HiddenText {
    let text: String = value.text ?? ""
    let hidden: HiddenText = hiding(variable: name, value)
    guard ["NOMAD_", "attr.", "meta.", "node.", "secret."].contains(where: { text.includes("${" + $0) }) else {
      return hidden
    }
    return HiddenText(
      pieces: hidden.pieces.map { piece in
        guard case .literal(let part) = piece else { return piece }
        return .secret(store(part, as: name, isPassword: false))
      })
  }

  func hiding(words: [TracedText], owner: String) -> [HiddenText] {
    zip(spans(ofWords: words, owner: owner), words).map { hiding($0, in: $1.text) }
  }

  /// Stores a value under the name of its source, and returns its position in `items`. Equal values from different
  /// sources stay apart, so that each can change alone.
  func store(_ value: String, as source: String, isPassword: Bool) -> Int {
    let identity = Array(source.utf8) + [0] + value.utf8
    if let index = positions[identity] {
      items[index].readers.insert(service)
      if isPassword { items[index].isPassword = true }
      return index
    }
    var name = Self.spelled(source)
    if takenNames.contains(name) { name = Self.spelled(service + "_" + source).unlike(takenNames, separator: "_") }
    takenNames.insert(name)
    positions[identity] = items.count
    items.append(Item(name: name, value: value, key: key(name, value), isPassword: isPassword, readers: [service]))
    return items.count - 1
  }

  /// The name of the item that `store` has made; nil if it has made none.
  func name(of value: String, storedAs source: String) -> String? {
    positions[Array(source.utf8) + [0] + value.utf8].map { items[$0].name }
  }

  /// The name that an item gets from its source, unless that is taken.
  static func spelled(_ source: String) -> String {
    let name = source.nameParts.joined(separator: "_").uppercased()
    return JobTree.isIdentifier(name) ? name : "SECRET_" + name
  }
}
