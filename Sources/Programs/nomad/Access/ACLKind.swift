import Base
import Flags
import HTTP

/// One kind of ACL object, with the commands that all kinds share. Scripts may match the messages, so their wording is
/// fixed.
struct ACLKind<Object: ACLObjectView, Field: BodyField> {
  /// The kind's name in commands, after `nomad acl`, and in paths, after `/v1/acl/`.
  let word: String
  /// The kind's name in messages, such as `ACL role`.
  let noun: String
  /// The placeholder in usage lines, such as `<acl_role_id>`.
  let argument: String
  /// The headings of a list, and one row of it.
  let columns: [String]
  let row: (Object, Invocation) -> [String]
  /// Formats one object for display.
  let details: (Object) -> String

  private var plural: String { noun.hasSuffix("y") ? noun.dropLast() + "ies" : noun + "s" }
  /// The messages about tokens and policies do not follow the pattern of the other kinds.
  private var hasLegacyMessages: Bool { word == "token" || word == "policy" }

  func path(_ key: String = "") -> String { "/v1/acl/" + word + (key.isEmpty ? "" : "/" + key.percentEncoded()) }

  /// A subcommand that takes the object's key if `takesKey`, and no arguments otherwise.
  func command(
    _ verb: String, _ synopsis: String, help: String, takesKey: Bool, options: [Option] = [],
    run: @escaping (Invocation, APIClient) throws(ClientError) -> Int32
  ) -> Subcommand {
    Subcommand(
      words: ["acl", word, verb], synopsis: synopsis, usage: takesKey ? "[options] " + argument : "[options]",
      help: help, options: options
    ) { call in
      guard call.arguments.count == (takesKey ? 1 : 0) else {
        return call.failWithUsage(
          takesKey ? "This command takes one argument: \(argument)" : "This command takes no arguments")
      }
      return call.withClient(run)
    }
  }

  var list: Subcommand {
    command(
      "list", "Show which \(plural) there are", help: "Lists \(plural).", takesKey: false, options: [JobCommands.json]
    ) {
      call, client throws(ClientError) in
      let path = "/v1/acl/" + (word == "policy" ? "policies" : word + "s")
      let found = try client.sendRequest("GET", path, failing: "Error listing \(plural)")
      if call.wantsJSONOrTemplate { return call.printACLData(found) }
      // For tokens and policies, the message for an empty list omits the prefix "ACL ", which has four characters.
      let rows = found.list(of: Object.self).map { row($0, call) }
      call.console.print(
        rows.isEmpty ? "No \(plural.dropFirst(hasLegacyMessages ? 4 : 0)) found" : table([columns] + rows))
      return 0
    }
  }

  func info(failing: String? = nil, options: [Option] = [JobCommands.json]) -> Subcommand {
    command(
      "info", "Show one \(noun)", help: "Shows an \(noun).", takesKey: true, options: options
    ) {
      call, client throws(ClientError) in
      let key = call.arguments[0]
      let path = call.flags.bool(.byName) ? path("name") + "/" + key.percentEncoded() : path(key)
      let failing = failing ?? "Error reading \(noun)"
      let object = try client.sendRequest("GET", path, failing: failing)
      // The path of a policy named `self` is another endpoint, which returns a list.
      guard object.object != nil else {
        let advice = key == "self" ? "; try 'nomad acl \(word) self'" : ""
        return call.fail("\(failing): \(key.goQuoted) names no \(noun)\(advice)")
      }
      return show(object, call)
    }
  }

  func delete(failing: String? = nil, done: ((String) -> String)? = nil) -> Subcommand {
    command("delete", "Remove one \(noun)", help: "Deletes an \(noun).", takesKey: true) {
      call, client throws(ClientError) in
      let key = call.arguments[0]
      try client.sendRequest("DELETE", path(key), failing: failing ?? "Error deleting \(noun)")
      call.console.print(done?(key) ?? "\(noun) \(key) successfully deleted")
      return 0
    }
  }

  /// Fetches the object that an `update` modifies.
  func current(_ call: Invocation, _ client: APIClient) throws(ClientError) -> RequestBody<Field> {
    let failing = hasLegacyMessages ? "Error fetching \(word)" : "Error when retrieving \(noun)"
    return RequestBody(editing: try client.sendRequest("GET", path(call.arguments[0]), failing: failing))
  }

  /// Sends the object of a `create` or an `update`, and prints the result.
  func save(_ object: RequestBody<Field>, _ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    let failing = "Error \(call.arguments.isEmpty ? "creating" : "updating") \(hasLegacyMessages ? word : noun)"
    return show(try client.sendRequest("PUT", path(call.arguments.first ?? ""), object.bytes, failing: failing), call)
  }

  func show(_ object: JSONValue, _ call: Invocation) -> Int32 {
    if call.wantsJSONOrTemplate { return call.printACLData(object) }
    call.console.print(details(Object(json: object)))
    return 0
  }
}

extension APIClient {
  /// Sends a request, and prefixes any error with `failing`. An empty response becomes JSON null.
  @discardableResult
  func sendRequest(_ method: String, _ path: String, _ body: [UInt8]? = nil, failing: String) throws(ClientError)
    -> JSONValue
  {
    do throws(ClientError) {
      let response = try send(method, path, body: body)
      return response.body.isEmpty ? .null : try json(response)
    } catch {
      throw ClientError(text: "\(failing): \(error.text)", code: error.code, status: error.status)
    }
  }
}

extension Invocation {
  /// Runs `body`, and prints its error.
  func withClient(_ body: (Invocation, APIClient) throws(ClientError) -> Int32) -> Int32 {
    guard let client = client() else { return 1 }
    do { return try body(self, client) } catch { return fail(error.text) }
  }

  /// Refuses an empty value for options whose absence grants more, since `-job "$UNSET"` is meant as a restriction.
  func refuseEmpty(_ options: FlagName...) throws(ClientError) {
    guard let option = options.first(where: { flags.isGiven($0) && flags.string($0).isEmpty }) else { return }
    throw ClientError(text: "-\(option.rawValue) is empty and would restrict nothing; give it a value, or leave it out")
  }

  /// Refuses `-namespace` for an object that grants policies. The option limits the built-in policies of a token, so
  /// users expect the same here, and would grant those policies in all namespaces.
  func refuseNamespace(for noun: String) throws(ClientError) {
    guard try PolicyResolver.namespace(of: self) != nil else { return }
    throw ClientError(
      text: "-namespace would not limit this \(noun); leave it out, and grant a policy for that namespace alone, whose "
        + "rules 'nomad acl policy ready -namespace' prints")
  }

  /// The text of a file, or of standard input for `-`.
  func text(ofFile path: String, failing: String) throws(ClientError) -> String {
    do throws(SystemError) {
      return try system.text(path)
    } catch {
      throw ClientError(text: "\(failing): \(error.text)")
    }
  }

  /// Prints `-json` or `-t` output without hashes and null expiry times, and with a token or an auth method on one
  /// line.
  func printACLData(_ value: JSONValue) -> Int32 {
    func shown(_ one: JSONValue) -> JSONValue {
      one["ExpirationTime"] == .null ? one.without("Hash", "ExpirationTime") : one.without("Hash")
    }
    let value = value.array.map { .array($0.map(shown)) } ?? shown(value)
    guard !flags.isGiven(.t), value["SecretID"] != nil || value["MaxTokenTTL"] != nil else {
      return printJSONOrTemplate(value)
    }
    console.print(value.text())
    return 0
  }
}
