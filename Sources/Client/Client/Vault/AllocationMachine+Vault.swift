import Base
import JSON
import Templates
import Workload

/// Connects the `VaultSession` of each task with the shell, and with the templates that read from it.
extension AllocationMachine {
  /// Call it when the task's templates are set up.
  mutating func beginVault(of index: Int) throws(TaskFailure) {
    guard let block = tasks[index].task.vault, tasks[index].vault.token == nil else { return }
    guard tasks[index].task.identities.contains(where: { $0.name == block.identityName }) else {
      throw TaskFailure(
        .setup,
        "the task has no identity \(block.identityName.quoted) to log in to Vault with; add default_identity to the "
          + "servers' vault block, and run the job again")
    }
    tasks[index].vault.token = VaultToken(block, rules.vault)
  }

  /// A prestart or poststart task may have fetched credentials for the others, so its leases last as long as the
  /// allocation. Nomad 1.11.3 also goes on renewing the token of such a task.
  func keepsLeases(of run: TaskRun) -> Bool {
    (run.kind == .prestart || run.kind == .poststart) && !run.state.hasFailed && !hasEnded
  }

  /// False while a task that is about to start waits for a token in place of one that was left to expire. Call it when
  /// the task has the latest output of its templates.
  mutating func hasLiveToken(_ index: Int, at now: Moment) -> Bool {
    let definitions = templates[tasks[index].task.name]?.list.map(\.definition) ?? []
    guard let position = definitions.firstIndex(where: { $0.token?.query == VaultSession.tokenQuery }) else {
      return true
    }
    let written = tasks[index].rendered[position]
    return tasks[index].vault.token?.admitsStart(with: written, at: now) ?? true
  }

  /// Leases are renewed until the task is dead, also while it shuts down, and beyond that if it `keepsLeases`.
  mutating func followVault(at now: Instant, _ effects: inout Effects, into out: inout [TaskDirective]) {
    for index in tasks.indices {
      if tasks[index].isDead {
        if keepsLeases(of: tasks[index]) { tasks[index].vault.retire() } else { tasks[index].vault = VaultSession() }
      }
      if let due = tasks[index].vault.deadline, due <= now, mayWork() {
        for call in tasks[index].vault.nextCalls(at: now, using: &effects.random) {
          workLeft -= WorkMeter.connectionCost
          out.append(hook(.callVault(call), of: index))
        }
      }
      let name = tasks[index].task.name
      guard let query = tasks[index].vault.token?.identityQuery, templates[name]?.loginQuery != query else { continue }
      templates[name]?.loginQuery = query
      if templates[name]?.collectQueries() == true { haveQueriesChanged = true }
    }
  }

  /// Takes the answer to a watch, if it is the identity that the task's token waits for.
  mutating func offerLogin(
    _ answer: Result<JSONValue, TaskFailure>, to query: TemplateQuery, of task: String, at now: Instant
  ) {
    guard let index = tasks.firstIndex(where: { $0.task.name == task }),
      tasks[index].vault.token?.identityQuery == query
    else { return }
    switch answer {
    case .success(let identity): tasks[index].vault.token?.handle(identity: identity.string ?? "", at: now)
    // It shows in the event about the missing token.
    case .failure: templates[task]?.take(answer, to: VaultSession.tokenQuery)
    }
  }

  mutating func finishVault(
    _ call: UInt64, _ reply: VaultReply, of index: Int, at now: Moment, _ effects: inout Effects
  ) {
    let news = tasks[index].vault.handle(reply, to: call, rules.vault, at: now, using: &effects.random)
    let name = tasks[index].task.name
    if let words = news.notice ?? news.failure {
      let text = redacted(words, of: index, templates[name])
      if news.failure != nil, tasks[index].phase == .rendering {
        tasks[index].fail(text, at: now)
      } else if tasks[index].state.decodedEvents().last?.message != text {
        tasks[index].note("Vault", text, ["message": text], at: now)
      }
    }
    if news.isChanged || !tasks[index].unlogged.isEmpty { isChanged = true }
    guard var state = templates[name], !tasks[index].isDead else { return }
    state.dueBy = earliest(state.dueBy, news.dueBy)
    for (query, answer) in tasks[index].vault.answers { state.take(answer, to: query) }
    templates[name] = state
  }

  /// For words about queries. A template may build a path or an argument from a secret, and Vault's errors quote them.
  func redacted(_ text: String, of index: Int, _ state: TaskTemplates?) -> String {
    let run = tasks[index]
    guard run.holdsSecrets, let state else { return text }
    let values = state.answers.flatMap { query, answer -> [String] in
      switch query.kind {
      case .variable: answer["Items"]?.strings ?? []
      case .vaultRead, .vaultWrite, .vaultCertificate:
        (answer["data"]?.strings ?? []) + [answer["auth"]?.clientToken ?? ""]
      case .consul where query.isSecret: (answer.array ?? []).flatMap(\.consulValues)
      case .file: answer.string.map { [$0] } ?? []
      default: []
      }
    }
    // What the job itself says is no secret, though a secret may well have such a value, like the name of a database.
    let sources = state.list.lazy.flatMap(\.block.data.utf8).prefix(TaskRun.searchedBytesMax)
    return run.redacted(
      text, also: values.flatMap(\.secretForms), unlessIn: String(decoding: Array(sources), as: UTF8.self))
  }
}

extension String {
  /// A secret, and what templates commonly make of one: `trimSpace`, a path, and the strings of `parseJSON`.
  fileprivate var secretForms: [String] {
    guard utf8.count <= TaskRun.searchedBytesMax else { return [] }
    var trimmed = drop { $0.isWhitespace || $0 == "/" }
    while trimmed.last?.isWhitespace == true { trimmed.removeLast() }
    let fields = (try? JSONValue(parsing: Array(utf8)))?.strings ?? []
    return (trimmed == self ? [self] : [self, String(trimmed)]) + fields
  }

  /// Without anything in the form of a JWT, such as a task's identities, which need no template to be interpolated.
  var withoutWebTokens: String {
    // Every header begins with `{"`, which is this in Base64.
    let start = "eyJ"
    guard contains(start) else { return self }
    let words = split { !$0.isASCII || !($0.isLetter || $0.isNumber || "-_.".contains($0)) }
    let tokens = words.compactMap { word in word.firstRange(of: start).map { word[$0.lowerBound...] } }
    return tokens.filter { $0.split(separator: ".").count >= 3 }.prefix(64).reduce(self) { text, token in
      text.replacing(token, with: "[redacted]")
    }
  }
}

extension JSONValue {
  /// The value of a pair from Consul's key-value store; none for a folder.
  fileprivate var consulValues: [String] {
    guard let text = self["Value"]?.string, let bytes = try? Base64.decode(text) else { return [] }
    return [String(decoding: bytes, as: UTF8.self)]
  }

  /// At any depth.
  fileprivate var strings: [String] {
    string.map { [$0] } ?? (array ?? object?.members.map(\.value) ?? []).flatMap(\.strings)
  }
}

extension TaskRun {
  /// Shorter values would match all over a sentence.
  private static let shortestSecretBytes = 4
  fileprivate static let searchedBytesMax = 16 << 10
  /// A text is searched once for each secret, on the loop.
  private static let comparedBytesMax = 256 * searchedBytesMax

  /// For the words of a driver or a download, which may quote what was interpolated.
  func redacted(_ text: String) -> String {
    (holdsSecrets ? redacted(text, also: [], unlessIn: "") : text).withoutWebTokens
  }

  fileprivate func redacted(_ text: String, also more: [String], unlessIn known: String) -> String {
    var values = more
    for (position, definition) in TemplateDefinition.all(of: task).enumerated() {
      guard let output = rendered[position] else { continue }
      values += definition.secrets(in: output).map(\.value)
      // What cannot be parsed has failed the task before it could be interpolated.
      values += ((try? TaskTemplate.variables(of: definition, in: output)) ?? []).map(\.value)
      if case .vaultToken = definition.origin { values.append(output) }
    }
    var text = String(decoding: text.utf8.prefix(Self.searchedBytesMax), as: UTF8.self)
    values.removeAll { [size = text.utf8.count] in $0.utf8.count > size }
    values.removeAll { $0.utf8.count < Self.shortestSecretBytes }
    guard values.count * text.utf8.count <= Self.comparedBytesMax else {
      return "[redacted, because the task has too many secrets to search this message for them]"
    }
    for value in values.sorted(by: { $0.utf8.count > $1.utf8.count }) {
      // An engine quotes what its runtime has quoted before.
      let inGo = String(value.goQuoted.dropFirst().dropLast())
      let escaped = [inGo.goQuoted, value.goQuoted, value.quoted].map { String($0.dropFirst().dropLast()) }
      for form in escaped + [value, value.percentEncoded()] where text.contains(form) && !known.contains(value) {
        text = text.replacing(form, with: "[redacted]")
      }
    }
    return text
  }
}
