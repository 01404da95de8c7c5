import Base

/// `client { template {} }`. Nil means the client's default.
public struct TemplateSettings: Hashable, Sendable {
  public var isSandboxed: Bool
  public var deniedFunctions: [String]
  /// `wait`, for templates that have none.
  public var waitMin: Interval?
  public var waitMax: Interval?
  /// `wait_bounds`, for the `wait` of any template.
  public var boundMin: Interval?
  public var boundMax: Interval?
  public var queryWait: Interval?
  /// `nomad_retry`.
  public var attempts: Int?
  public var backoffMin: Interval?
  public var backoffMax: Interval?

  init(_ settings: Settings) throws(ConfigurationError) {
    func time(_ key: String) throws(ConfigurationError) -> Interval? {
      let path = "client.template." + key
      guard let value = settings.duration(path) else { return nil }
      guard value >= .zero else { throw settings.refused("\(path) is negative; write it like \"5s\"", path) }
      return min(value, .hours(8760))
    }
    func range(_ block: String, _ low: String, _ high: String) throws(ConfigurationError) -> (Interval?, Interval?) {
      let (least, most) = (try time("\(block).\(low)"), try time("\(block).\(high)"))
      if let least, let most, most > .zero, least > most {
        let path = "client.template.\(block).\(low)"
        throw settings.refused("\(path) is greater than \(high); lower it, or raise \(high)", path)
      }
      return (least, most == .zero ? nil : most)
    }
    isSandboxed = settings.boolean("client.template.disable_file_sandbox") != true
    deniedFunctions = ["denylist", "blacklist"].flatMap { settings.list("client.template.function_" + $0).map(\.text) }
    (waitMin, waitMax) = try range("wait", "min", "max")
    (boundMin, boundMax) = try range("wait_bounds", "min", "max")
    (backoffMin, backoffMax) = try range("nomad_retry", "backoff", "max_backoff")
    queryWait = try time("block_query_wait").flatMap { $0 > .zero ? $0 : nil }
    attempts = settings.integer("client.template.nomad_retry.attempts").flatMap { $0 > 0 ? $0 : nil }
  }
}

extension BlockSchema {
  /// Templates always read from the leader, which satisfies any `max_stale`.
  static let template = BlockSchema(
    [
      "disable_file_sandbox": .choice, "function_denylist": .replacedList, "function_blacklist": .replacedList,
      "wait": .block(templateWait), "wait_bounds": .block(templateWait), "block_query_wait": .duration,
      "nomad_retry": .block(
        BlockSchema(["attempts": .explicitInteger, "backoff": .duration, "max_backoff": .duration])),
    ],
    silent: ["max_stale"], ignored: ["consul_retry", "vault_retry", "use_client_consul_token"])

  private static let templateWait = BlockSchema(["min": .duration, "max": .duration])
}
