import Base

// Nomad's record of a deployment has no field for these facts, so they travel in its description. Only this file writes
// and reads those words.

/// What holds a running deployment before it changes any allocation.
public enum DeploymentPhase: Hashable, Sendable {
  /// Nodes fetch its images.
  case preparing
  /// Other work on its job's volumes came first.
  case awaitingTurn(work: String)

  private static let preparingText: String = "Deployment is fetching images"
  private static let waitingText: String = "Deployment is waiting for "

  /// Nil for any other description.
  public init?(description: String) {
    if description == Self.preparingText {
      self = .preparing
    } else if description.hasPrefix(Self.waitingText) {
      self = .awaitingTurn(work: String(description.dropFirst(Self.waitingText.count)))
    } else {
      return nil
    }
  }

  /// The deployment's `statusDescription`.
  public var description: String {
    switch self {
    case .preparing: Self.preparingText
    case .awaitingTurn(let work): Self.waitingText + work
    }
  }
}

extension Deployment {
  /// The causes of failure that diagnostics tell apart. A raw value is the beginning of `statusDescription`.
  public enum FailureCode: String, CaseIterable, Sendable {
    case markedByOperator = "Deployment marked as failed"
    case progressDeadline = "Failed due to progress deadline"
    /// An image, a secret or a volume is missing. A colon and the reason follow.
    case preparation = "Failed before anything was stopped"

    /// Nil for any other description.
    public init?(description: String) {
      guard let code: Self = Self.allCases.first(where: { description.hasPrefix($0.rawValue) }) else { return nil }
      self = code
    }
  }

  /// Nil unless it has failed for one of these causes.
  public var failureCode: FailureCode? { FailureCode(description: statusDescription) }

  private static let keptImageText: String = " may have converted its data, and keeps its new image"

  /// What the description of a failure gets for the groups that stay as they are.
  public static func remark(keptImagesOf groups: [String], reverts: Bool) -> String {
    " - " + (reverts ? "" : "not rolling back as ") + groups.joined(separator: " and ") + keptImageText
  }

  /// That remark as a sentence without a full stop; nil if the description has none.
  public static func keptImages(in description: String) -> String? {
    description.split(separator: " - ").first { $0.hasSuffix(keptImageText) }
      .map { String($0.trimmingPrefix("not rolling back as ")) }
  }
}
