import JobFile

/// Whether a variable, an option or a parameter holds a secret, which mostly its name tells.
enum SecretNames {
  /// Words that name a secret only when they stand alone, as in `DB_PW`.
  private static let words = Set("pw pwd keys salt credentials masterauth".nameParts)
  /// Words that also do so at the end of a longer one, as in `PGPASSWORD`.
  private static let endings = ["password", "passwd", "pass", "passphrase", "secret", "token", "key"]
  /// Words that only happen to end like one of those.
  private static let lookalikes = Set("valkey monkey donkey turkey hockey compass bypass".nameParts)
  /// Last words that name something about a secret, and not the secret, as in `PASSWORD_FILE`.
  private static let properties = Set(
    """
    file path dir url uri endpoint id name user username host port length size type method mode plugin algorithm
    encryption prefix header enabled required ttl timeout lifetime expiry expiration minutes seconds days stdin
    version tag image domain hostname folder directory volume memory cpus replicas
    """.nameParts)

  static func isSecret(_ name: String, _ value: String) -> Bool {
    let isSwitch = value.utf8.count <= 5 && value.lowercased().isOne(of: "true false yes no on off none 0 1")
    return !value.isEmpty && !isSwitch && !value.hasPrefix("/run/secrets/")
      && (isSecret(name) || looksGenerated(value) && !properties.contains(name.nameParts.last ?? ""))
  }

  /// Whether the value has the form of a provider's API key: one word, with 20 letters and digits in a row, among them
  /// both cases and a digit. A commit's hash has only one case.
  private static func looksGenerated(_ value: String) -> Bool {
    let bytes = value.utf8
    guard bytes.count >= 20, bytes.allSatisfy({ $0.isAlphanumeric || "_-.+=".utf8.contains($0) }) else { return false }
    let kinds: [ClosedRange<UInt8>] = [0x30...0x39, 0x41...0x5A, 0x61...0x7A]
    return Array(bytes).split { !$0.isAlphanumeric }.contains { run in
      run.count >= 20 && kinds.allSatisfy { kind in run.contains { kind.contains($0) } }
    }
  }

  /// Whether the value is the name of a user, a database or a host.
  static func isIdentity(_ name: String) -> Bool {
    name.nameParts.last?.isOne(of: "user username db database name dbname host") == true
  }

  /// Whether a build argument may be put into the engine's environment, where `PATH`, `LD_PRELOAD`, `DOCKER_HOST` and
  /// countless others would steer it. So the name has to say that it is a mere credential, and not one of the engine or
  /// of a program that the engine starts.
  static func steersNoProgram(_ name: String) -> Bool {
    let owners = """
      docker buildx buildkit buildah podman container containers registry compose notary otel actions ld git ssh ssl
      aws azure google cloudsdk nomad nomadd
      """
    let credentials = "token password passwd pass passphrase pw secret key apikey dsn"
    guard JobTree.isIdentifier(name), let first = name.nameParts.first, let last = name.nameParts.last else {
      return false
    }
    return last.isOne(of: credentials) && !first.isOne(of: owners)
  }

  static func isSecret(_ name: String) -> Bool {
    let parts = name.nameParts
    guard let last = parts.last else { return false }
    // Whoever knows the address of a webhook may use it.
    let isWebhook = parts.contains("webhook") && last.isOne(of: "webhook url")
    if isWebhook || last.isOne(of: "auth dsn") { return true }
    if properties.contains(last) { return false }
    return parts.contains { !lookalikes.contains($0) && (words.contains($0) || endings.contains(where: $0.hasSuffix)) }
  }

  /// Whether the name leaves no doubt, as one in a file of any kind has to.
  static func isPlainlyPassword(_ name: String) -> Bool {
    ["password", "passwd", "secret", "token"].contains(where: name.lowercased().hasSuffix)
  }
}
