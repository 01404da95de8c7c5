import Base
import IngressRecords

/// Which variables are secret, and where they may stand.
extension ComposeConverter {
  /// A variable is a password by its name or its looks, or because the files use it as one somewhere.
  func learnSecrets() throws {
    secrets.ordinaryWords.formUnion([project.name] + services.flatMap { [$0.name, $0.repository] })
    for (name, value) in project.variables.uses { secrets.learn(name, value) }
    for (name, value) in services.flatMap({ $0["environment"]?.useMembers() ?? [] }) {
      // A password does not become an ordinary word by also filling a variable such as `DB_NAME`.
      let isFromPassword: Bool = value.traced.sources.contains { $0.value == value.text && secrets.isPassword($0) }
      if !isFromPassword || !SecretNames.isIdentity(name) { secrets.learn(name, value.text ?? "") }
    }
    secretFiles = Set(project.files.filter { !$0.isYAML }.map { host.absolute($0, from: host.directory) })
    secretFiles.insert(host.absolute(".env", from: project.root.place.base))
    for (_, declared) in project.root.peek("secrets")?.members ?? [] {
      if let file = declared.peek("file"), let path = file.text {
        secretFiles.insert(host.absolute(path, from: file.place.base))
      }
      guard let name = declared.peek("environment")?.text, let value = project.variables.values[name] else { continue }
      secrets.declare(.init(name: name, value: value))
    }
    for service in services {
      let maps = [service.value.peek("environment"), service.value.peek("build")?.peek("args")]
      for (name, value) in maps.flatMap({ $0?.members ?? [] }) + service.labels where !value.traced.sources.isEmpty {
        secrets.suspect(secrets.spans(ofVariable: name, value.traced))
      }
      for words in try ["entrypoint", "command"].map({ try service[$0]?.tracedWords() ?? [] }) + [service.tracedCheck] {
        secrets.suspect(secrets.spans(ofWords: words, owner: service.name).flatMap { $0 })
      }
    }
  }

  /// Refuses each password that stands where the job cannot refer to it. The table says where it can, so a key that
  /// nobody has thought about is safe.
  func requireSecrecy(of surveys: [ComposeSurvey]) throws {
    for (name, key, value) in surveys.flatMap(\.used) where key.secrecy != .local {
      let hasKeys = ComposeKey.children[key.path].map { !$0.contains("*") } ?? false
      // The name of a key's file is not the key.
      let takesPaths = key.path.hasPrefix("services.*.volumes")
      var rest = hasKeys ? value.elements.filter { $0.text != nil } : value.elements
      while let next = rest.popLast() {
        let texts = next.members.map(\.value.tracedName) + (key.secrecy == .kept ? [] : [next.traced])
        for text in texts { try refuseSecret(in: text, of: name, at: next, exceptPaths: takesPaths) }
        if next.text == nil, ComposeKey.children[key.path] == nil { rest += next.members.flatMap(\.value.elements) }
      }
    }
    for service in services {
      if let program = service.tracedCheck.first, let test = service["healthcheck"]?["test"] {
        try refuseSecret(in: program, of: "the program of a check", at: test)
      }
      for (name, limit) in service.value.peek("ulimits")?.members ?? [] {
        try refuseSecret(in: limit.traced, of: "ulimits.\(name)", at: limit)
      }
    }
    let moved = replaced.flatMap(\.labels).filter { $0.name.hasPrefix("traefik.http.middlewares.") }
    for (name, label) in services.flatMap(\.labels) + moved
    where TraefikTags.isForTraefik(name) || name == ComposeService.accessLabel {
      try refuseSecret(in: label.tracedName, of: "the name of a label", at: label)
      // The ingress has no other way to get the hashes of passwords, which are made to be stored.
      let users = name.lowercased().hasSuffix(".basicauth.users") ? label.text?.fields(",") ?? [] : []
      if !users.isEmpty, users.allSatisfy({ $0.contains(":$") || $0.contains(":{SHA}") }) { continue }
      try refuseSecret(in: label.traced, of: "the label \(name)", at: label)
    }
  }

  private func isOrHoldsSecret(_ source: TracedText.Source) -> Bool {
    secrets.isPassword(source) || !source.value.passwordsInURLs.isEmpty
  }

  private func refuseSecret(in text: TracedText, of key: String, at value: ComposeValue, exceptPaths: Bool = false)
    throws
  {
    for source in text.sources where isOrHoldsSecret(source) {
      if exceptPaths, ["/", "./", "../", "~/"].contains(where: source.value.hasPrefix) { continue }
      throw ComposeError(
        "\(source.name) counts as a secret, and in \(key) every reader of the job would see it. Take it out, or use "
          + "a variable of another name if it is no secret.", at: value.place)
    }
  }
}
