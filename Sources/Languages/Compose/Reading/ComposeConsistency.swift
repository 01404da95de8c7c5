import Base

/// What Compose demands of the active services together, and of keys that exclude each other. It holds also for keys
/// and services that the job leaves out: a file that Compose refuses has a mistake, which may lie elsewhere.
struct ComposeConsistency {
  private let root: ComposeValue
  private let active: ComposeMembers
  /// By kind, such as `volumes`, what the file declares.
  private var declared: [String: ComposeMembers] = [:]
  private var containerNames: Set<String> = []
  private var dependencies: [String: [String]] = [:]

  static func check(_ services: [ComposeValue.Member], in root: ComposeValue, _ budget: ComposeBudget) throws {
    var check = Self(root: root, active: ComposeMembers(services))
    for kind in ["services", "networks", "volumes", "secrets", "configs", "models"] {
      check.declared[kind] = ComposeMembers(root.peek(kind)?.members ?? [])
    }
    for (name, service) in services {
      try check.requireAgreement(in: service, named: name)
      try check.requireDeclarations(of: service, named: name)
      try check.requireServices(of: service, named: name)
      // A range stands for each of its ports.
      for entry in ["ports", "expose"].flatMap({ service.peek($0)?.elements ?? [] }) {
        let (_, published, target, _) = ComposeShape.parts(ofPort: entry)
        for ends in [published, target].map({ $0.fields("-").compactMap { UInt16($0) } }) where ends.count == 2 {
          try budget.spend(values: max(0, Int(ends[1]) - Int(ends[0])), at: entry.place)
        }
      }
    }
    try check.requireOrder()
  }

  private mutating func requireAgreement(in service: ComposeValue, named name: String) throws {
    func value(_ path: String) -> ComposeValue? { path.fields(".").reduce(service) { $0?.peek($1) } }
    guard service.peek("image")?.text?.isEmpty == false || service.peek("build") ?? service.peek("provider") != nil
    else { throw service.expected("image or build in \(name)") }
    for (one, other) in [("network_mode", "networks"), ("build.dockerfile", "build.dockerfile_inline")] {
      guard let first = value(one), first.text != "", let second = value(other), second.text != "" else { continue }
      if second.text == nil, second.members.isEmpty { continue }
      throw ComposeError("\(one) and \(other) exclude each other. Remove one.", at: second.place)
    }
    let twins = [
      ("scale", "deploy.replicas"), ("cpus", "deploy.resources.limits.cpus"),
      ("pids_limit", "deploy.resources.limits.pids"), ("mem_limit", "deploy.resources.limits.memory"),
      ("mem_reservation", "deploy.resources.reservations.memory"),
    ]
    for (one, other) in twins where service.peek(one) != nil {
      let amounts = [one, other].map { value($0)?.text.flatMap { Double($0) ?? $0.bytesOfSize.map(Double.init) } }
      // Compose takes a limit that is missing beside other limits for 0.
      let hasLimits = one != "scale" && value(other.fields(".").dropLast().joined(separator: ".")) != nil
      guard let own = amounts[0], own != 0 || one == "scale", let twin = amounts[1] ?? (hasLimits ? 0 : nil),
        own != twin
      else { continue }
      throw ComposeError("\(one) differs from \(other). Write only the second.", at: service.peek(one)?.place)
    }
    if let container = service.peek("container_name"), let text = container.text {
      let count = Int((service.peek("scale") ?? value("deploy.replicas"))?.text ?? "") ?? 1
      guard containerNames.insert(text).inserted, count <= 1 else {
        throw ComposeError("Only one container can have this container_name. Remove it.", at: container.place)
      }
    }
    for rule in value("develop.watch")?.elements ?? [] where rule.peek("action")?.text?.hasPrefix("sync") == true {
      if rule.peek("target")?.text ?? "" == "" { throw rule.expected("a target for what is synchronized") }
    }
    let inMemory = Set((service.peek("tmpfs")?.texts ?? []).map { $0.cut(at: ":").head })
    for mount in service.peek("volumes")?.elements ?? [] where inMemory.contains(ComposeShape.target(ofMount: mount)) {
      throw ComposeError("tmpfs has this target too. Remove one of the two.", at: mount.place)
    }
    if let test = value("healthcheck.test"), test.text == nil, let first = test.texts.first,
      !first.isOne(of: "CMD CMD-SHELL NONE")
    {
      throw test.expected("CMD, CMD-SHELL or NONE first")
    }
    if let platform = service.peek("platform"), let built = value("build.platforms")?.texts, !built.isEmpty,
      !built.contains(platform.text ?? "")
    {
      throw platform.expected("one of build.platforms")
    }
  }

  private func requireDeclarations(of service: ComposeValue, named name: String) throws {
    func require(_ source: String, in kind: String, at entry: ComposeValue, or remedy: String = "") throws {
      guard declared[kind]?[source] == nil else { return }
      let isShown = entry.traced.sources.isEmpty && entry.tracedName.sources.isEmpty
      throw ComposeError("Declare \(isShown ? source : "this") under the file's \(kind)\(remedy).", at: entry.place)
    }
    for kind in ["networks", "models"] {
      for (source, entry) in service.peek(kind)?.members ?? [] where kind == "models" || source != "default" {
        try require(source, in: kind, at: entry)
      }
    }
    for (kind, owner) in [("secrets", service), ("configs", service), ("secrets", service.peek("build"))] {
      for entry in owner?.peek(kind)?.elements ?? [] {
        let source = entry.peek("source") ?? entry
        try require(source.text ?? "", in: kind, at: source)
      }
    }
    for entry in service.peek("volumes")?.elements ?? [] {
      let short = entry.text?.cut(at: ":")
      let isNamed = short.map { $0.tail != nil && !"./~".contains($0.head.first ?? "/") }
      guard isNamed ?? (entry.peek("type")?.text == "volume"), let source = short?.head ?? entry.peek("source")?.text,
        !source.isEmpty
      else { continue }
      try require(source, in: "volumes", at: entry.peek("source") ?? entry, or: ", or write ./ before a path")
    }
  }

  private mutating func requireServices(of service: ComposeValue, named name: String) throws {
    let explicit = ComposeMembers(service.peek("depends_on")?.members ?? [])
    var others = explicit.all
    for entry in ["links", "volumes_from"].flatMap({ service.peek($0)?.elements ?? [] }) {
      if let other = entry.text?.cut(at: ":").head, other != "container" { others.append((other, entry)) }
    }
    for entry in ["network_mode", "ipc", "pid", "uts"].compactMap(service.peek) {
      if let (kind, other) = entry.text?.cut(at: ":"), kind == "service" { others.append((other ?? "", entry)) }
    }
    for (other, entry) in others where active[other] == nil {
      if explicit[other]?.peek("required")?.isTrue == false, declared["services"]?[other] != nil { continue }
      let isShown = entry.traced.sources.isEmpty && entry.tracedName.sources.isEmpty
      throw ComposeError(
        "There is no service \(isShown ? other : "of this name") in the active profiles.", at: entry.place)
    }
    dependencies[name] = others.map(\.name).filter { active[$0] != nil }
  }

  private func requireOrder() throws {
    var waiting = dependencies.mapValues(\.count)
    var users: [String: [String]] = [:]
    for (name, others) in dependencies { for other in others { users[other, default: []].append(name) } }
    var ready = waiting.filter { $0.value == 0 }.map(\.key)
    while let next = ready.popLast() {
      for user in users[next] ?? [] {
        waiting[user, default: 0] -= 1
        if waiting[user] == 0 { ready.append(user) }
      }
    }
    for (name, service) in active.all where waiting[name] != 0 {
      throw ComposeError("The dependencies of \(name) form a cycle.", at: service.place)
    }
  }
}
