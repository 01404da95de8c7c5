/// Consul's functions for services, where the native catalogue stands in for Consul.
extension TemplateFunction {
  static let consulServices = strings(0) { _, run throws(TemplateError) in try native("nomadServices", [], &run) }

  /// The catalogue knows nothing of health, so every filter that includes healthy instances gives all.
  static let consulService = strings(1, to: 2) { given, run throws(TemplateError) in
    let parts = given.joined(separator: "|").split(separator: "|", omittingEmptySubsequences: false)
    guard !parts[0].contains(where: { $0 == "@" || $0 == "~" || $0 == "?" }),
      parts.dropFirst().allSatisfy({ $0.contains("any") || $0.contains("passing") })
    else { throw TemplateError("only a name, a tag and the filters any and passing are supported without Consul") }
    return try native("nomadService", [.string(String(parts[0]))], &run)
  }

  private static func native(_ name: String, _ given: [TemplateValue], _ run: inout TemplateRun) throws(TemplateError)
    -> TemplateValue
  {
    // A real Consul has services that the catalogue lacks, and a file without them would look right.
    guard try (run.task().environment("attr.consul.datacenter") ?? "").isEmpty else {
      throw TemplateError("reading from a Consul agent is not supported; \(name) lists the services of jobs")
    }
    return try named(name).body(given, &run)
  }
}
