import Wire

/// Replies about jobs and what belongs to them. Their MessagePack has the same fields as their JSON, so these tables
/// list only exceptions.
extension Shapes {
  /// A single job; elsewhere payloads stay compressed.
  static let job = Shape.record(["Payload": .compressed])
  static let embeddedJob = Shape.record(["Payload": .base64])

  static let versions = Shape.fields(["NextToken": .string, "Versions": .list(embeddedJob)])
  static let jobStub = Shape.record(["Meta": .any], omittingEmpty: ["Meta"])

  static let deployment = Shape.optional(.fields(["IsMultiregion": .bool]))

  static let evaluation = Shape.record([
    "FailedTGAllocs": failures, "PlanAnnotations": .optional(.fields(["PreemptedAllocs": .any])),
    "RelatedEvals": .list(
      .fields([
        "BlockedEval": .string, "DeploymentID": .string, "NextEval": .string, "NodeID": .string,
        "PreviousEval": .string, "StatusDescription": .string, "WaitUntil": .any,
      ])),
  ])
  static let plan = Shape.record(["CreatedEvals": .list(evaluation), "FailedTGAllocs": failures])
  private static let failures = Shape.map(.record(["ResourcesExhausted": .map(resources)]))

  /// A reply that includes the metadata of a query.
  static let withMeta = Shape.fields(["NextToken": .string])

  /// The metadata of a variable, and its items if the caller may see them.
  static let variable = Shape.record(
    ["Items": .any, "Lock": .record(["LockDelay": .duration, "TTL": .duration])], omittingEmpty: ["Items", "Lock"])

  static let file = Shape.record(["ContentType": .string], omittingEmpty: ["ContentType"])

  /// A write reply with only an index.
  static let index = Shape.fields(["Index": .integer])
}
