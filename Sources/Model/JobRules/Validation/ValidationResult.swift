/// The result of validating a job.
public struct ValidationResult: Hashable, Sendable {
  /// A job with errors is not stored.
  public let errors: [String]
  /// Remarks that do not keep the job from being stored.
  public var warnings: [String]

  /// All errors as one string: the body of a registration's 500 response, or `Error` in a validation response.
  public var errorText: String { errors.isEmpty ? "" : ErrorList(errors).text }

  /// The `Warnings` field of API responses.
  public var warningText: String {
    guard !warnings.isEmpty else { return "" }
    return "\(warnings.count) warning\(warnings.count == 1 ? "" : "s"):\n\n* " + warnings.joined(separator: "\n* ")
  }
}

/// The inputs to validation besides the job and the configuration.
public struct ValidationContext: Sendable {
  /// Whether a namespace of this name exists.
  public var hasNamespace: @Sendable (String) -> Bool
  /// Whether a node pool of this name exists.
  public var hasNodePool: @Sendable (String) -> Bool
  /// Where the time zone of a `periodic` block is looked up.
  public var zones: TimeZones
  /// Why a regular expression is invalid; `nil` if it is valid.
  public var regularExpressionError: @Sendable (String) -> String?

  public init(
    hasNamespace: @escaping @Sendable (String) -> Bool, hasNodePool: @escaping @Sendable (String) -> Bool,
    zones: TimeZones, regularExpressionError: @escaping @Sendable (String) -> String?
  ) {
    self.hasNamespace = hasNamespace
    self.hasNodePool = hasNodePool
    self.zones = zones
    self.regularExpressionError = regularExpressionError
  }
}
