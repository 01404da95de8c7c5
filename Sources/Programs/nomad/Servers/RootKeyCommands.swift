import Base
import Flags
import HTTP

/// `nomad operator root keyring`: manages the keys that encrypt variables and sign identities.
enum RootKeyCommands {
  static var all: [Subcommand] {
    let group = ["operator", "root", "keyring"]
    return [
      Subcommand(
        words: group + ["list"], synopsis: "Show each key and its state", usage: "[options]",
        help: "Lists root key metadata.", options: [JobCommands.verbose], run: list),
      Subcommand(
        words: group + ["rotate"], synopsis: "Encrypt with a fresh key from now on", usage: "[options]",
        help: "Creates a new root key for future variables and identities.",
        options: [
          Option(.now, help: "Activate the new key immediately."),
          Option(.prepublish, .duration, "<duration>", "Publish the new key for this long before it is used."),
          Option(.full, help: "Also encrypt all existing variables with the new key."), JobCommands.verbose,
        ], run: rotate),
      Subcommand(
        words: group + ["remove"], synopsis: "Delete a key that is no longer used", usage: "[options] <key ID>",
        help: "Deletes a root key that is not active. Takes the full ID, which 'list -verbose' shows.",
        options: [Option(.force, help: "Delete the key although variables need it. They are lost.")],
        run: remove
      ),
    ]
  }

  private static func list(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return call.attempt("error") {
      show(try client.list("/v1/operator/keyring/keys", of: RootKeyView.self), call)
      return 0
    }
  }

  private static func rotate(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    let delay = call.flags.duration(.prepublish)
    guard call.flags.bool(.now) != (delay > .zero) else {
      return call.failWithUsage("Say when the new key takes over, with -now or -prepublish")
    }
    guard let client = call.client() else { return 1 }
    var query = call.flags.bool(.full) ? [("full", "true")] : []
    if delay > .zero { query.append(("publish_time", "\((delay + .nanoseconds(unixNanosecondsNow())).nanoseconds)")) }
    return call.attempt("error") {
      show([try client.json(client.put("/v1/operator/keyring/rotate", query)).as(KeyRotationView.self).key], call)
      return 0
    }
  }

  private static func remove(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <key ID>") }
    guard let client = call.client() else { return 1 }
    let given = call.arguments[0]
    return call.attempt("error") {
      // `list` prints the first eight digits of an ID.
      let isShort = given.count == 8 && given.allSatisfy(\.isHexDigit)
      let keys = isShort ? try client.list("/v1/operator/keyring/keys", of: RootKeyView.self) : []
      let matches = keys.map(\.keyID).filter { $0.hasPrefix(given) }
      guard matches.count <= 1 else { return call.fail("Several keys begin with \(given); see `list -verbose`") }
      let id = matches.first ?? given
      try client.delete("/v1/operator/keyring/key/\(id.percentEncoded())", [("force", "\(call.flags.bool(.force))")])
      call.console.print("Removed encryption key \(id)")
      return 0
    }
  }

  private static func show(_ keys: [RootKeyView], _ call: Invocation) {
    let rows = keys.map { key in
      [
        String(key.keyID.prefix(call.flags.bool(.verbose) ? 36 : 8)), key.state,
        key.createTime.text, key.publishTime.nanoseconds > 0 ? key.publishTime.text : "",
      ]
    }
    call.console.print(table([["Key", "State", "Create Time", "Publish Time"]] + rows))
  }
}
