import Wire

/// The reply to `Operator.UpgradeCheckVaultWorkloadIdentity`, without its `QueryMeta`.
public struct VaultUpgradeReply: Record, Sendable {
  /// Jobs with a task that uses Vault and has no identity for it.
  public var jobs: [JobStub] = []
  /// Nodes from before workload identities for Vault.
  public var nodes: [NodeStub] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("JobsWithoutVaultIdentity", &jobs, .neverNil)
    field("OutdatedNodes", &nodes, .neverNil)
    field.unread(QueryMeta.self)
    field.derived("VaultTokens", [Untyped]())
  }
}
