extension ComposeShape {
  /// `later` laid over `earlier`: maps are merged and lists are joined. The tags of `later` stay in the result, since
  /// they also apply to the files before it; `dropTags` ends that.
  func merge(_ earlier: ComposeValue, _ later: ComposeValue, _ budget: ComposeBudget) throws -> ComposeValue {
    guard later.tag.isEmpty, !isReplaced else { return later }
    let result = ComposeValue(.null, at: earlier.place)
    switch (earlier.content, later.content) {
    case (_, .null): return earlier
    case (.map(let own), .map(let more)):
      try budget.spend(bytes: (own.count + more.count) * ComposeBudget.stepBytes, at: later.place)
      var members = ComposeMembers(own)
      for (name, value) in more {
        guard let former = members[name] else {
          members[name] = value
          continue
        }
        guard !(value.isReset && earlier.wasList) else {
          throw ComposeError(
            "Compose ignores !reset for \(name), which \(former.place) gives in a list. Write a map there.",
            at: value.place)
        }
        members[name] = try (member(name) ?? Self()).merge(former, value, budget)
      }
      result.content = .map(members.all)
      if case .pairs = shortForm { result.wasList = true }
    case (.list(let own), .list(let more)):
      try budget.spend(bytes: (own.count + more.count) * ComposeBudget.stepBytes, at: later.place)
      let known: Set<String> = if case .replace = repeats { [] } else { Set(own.map(\.fingerprint)) }
      result.content = .list(own + more.filter { known.isEmpty || !known.contains($0.fingerprint) })
    case (.null, _), (.text, _): return later
    case _ where scalar != nil: return later
    case (.list, _): throw later.expected("a list, to add to that in \(earlier.place)")
    case (.map, _): throw later.expected("a map, to add to that in \(earlier.place)")
    }
    return result
  }
}

extension ComposeValue {
  var isReset: Bool { !tag.isEmpty && tag == "!reset" }

  /// Removes what is marked `!reset`, and forgets `!override`.
  func dropTags(_ budget: ComposeBudget) throws {
    try budget.spend(bytes: ComposeBudget.stepBytes, at: place)
    tag = ""
    switch content {
    case .null, .text: return
    case .list(let elements):
      content = .list(elements.filter { !$0.isReset })
      for element in elements { try element.dropTags(budget) }
    case .map(let members):
      if members.contains(where: \.value.isReset) { content = .map(members.filter { !$0.value.isReset }) }
      for member in members { try member.value.dropTags(budget) }
    }
  }

  /// A text that is the same for equal values.
  var fingerprint: String {
    switch content {
    case .null: "~"
    case .text(let text): (kind == .text ? "\"" : "") + text + "\0"
    case .list(let elements): "[" + elements.map(\.fingerprint).joined() + "]"
    case .map(let members): "{" + members.map { $0.name + "\0" + $0.value.fingerprint }.sorted().joined() + "}"
    }
  }

  /// A copy that shares nothing with this value. `user` is the line that asks for it.
  func clone(_ budget: ComposeBudget, for user: ComposePlace, depth: Int = 0) throws -> ComposeValue {
    try ComposeBudget.admit(depth: depth, at: user)
    try budget.spend(values: 1, bytes: text?.utf8.count ?? 0, at: user)
    let result = copy()
    (result.tag, result.tracedName, result.wasList) = (tag, tracedName, wasList)
    switch content {
    case .null, .text: break
    case .list(let elements):
      result.content = .list(try elements.map { try $0.clone(budget, for: user, depth: depth + 1) })
    case .map(let members):
      try budget.spend(bytes: members.reduce(0) { $0 + $1.name.utf8.count }, at: user)
      result.content = .map(try members.map { ($0.name, try $0.value.clone(budget, for: user, depth: depth + 1)) })
    }
    return result
  }
}
