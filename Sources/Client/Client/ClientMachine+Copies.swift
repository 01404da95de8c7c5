extension ClientMachine {
  /// Whether the servers refuse this node because it runs on the host from which this disk was copied.
  public var isRefusedCopy: Bool { core.persisted.isRefused && core.hasChangedHost }
}
