/// Where the leader wants visitors to arrive (docs/internals/failover.md). It is stored as the items of a variable,
/// which the ingress's task `failover` reads.
public struct SiteAddress: Hashable, Sendable {
  /// The floating address; empty if only the hook is used.
  public var address: String = ""
  /// The ID and the name of the node that holds the address and runs the hook.
  public var holder: String = ""
  public var holderName: String = ""
  /// The addresses by which a provider knows the holder's machine.
  public var holderAddresses: [String] = []
  /// Whether the holder has obeyed.
  public var isHeld: Bool = false
  /// The public addresses of the hosts whose proxies answer. While there is none, the last ones stay.
  public var healthy: [String] = []
  /// The IDs of the nodes that have yet to give the address up.
  public var formerHolders: [String] = []
  /// The last address that a node has held.
  public var owned: String = ""
  /// Why the last node that was asked could not take the address; empty once one has.
  public var failure: String = ""

  /// The variable's path in the namespace `default`.
  public static let path: String = "nomadd/site-address"
  /// The item of the ingress's settings with the floating address.
  public static let addressSetting: String = "floating_ip"
  /// The item of the ingress's settings with the hook.
  public static let hookSetting: String = "hook"

  public init() {}

  /// `item` looks up an item of the variable.
  public init(_ item: (String) -> String?) {
    func words(_ name: String) -> [String] { (item(name) ?? "").split(separator: " ").map(String.init) }
    address = item("address") ?? ""
    holder = item("holder") ?? ""
    holderName = item("holder_name") ?? ""
    holderAddresses = words("holder_addresses")
    isHeld = item("held") == "true"
    healthy = words("healthy")
    formerHolders = words("former_holders")
    owned = item("owned") ?? ""
    failure = item("failure") ?? ""
  }

  /// The stored form.
  public var items: [(name: String, value: String)] {
    [
      ("address", address), ("failure", failure), ("former_holders", formerHolders.joined(separator: " ")),
      ("healthy", healthy.joined(separator: " ")), ("held", "\(isHeld)"), ("holder", holder),
      ("holder_addresses", holderAddresses.joined(separator: " ")), ("holder_name", holderName), ("owned", owned),
    ]
  }

  /// What the hook has to put into effect. Its outcome quotes this, and so tells whether it is current.
  public var goal: String { ([address, holder] + healthy).joined(separator: " ") }
}

/// The variable in the ingress's namespace in which the task `failover` reports the last run of the hook.
public enum FailoverOutcome {
  /// The variable's path.
  public static let path: String = "failover-status"
  /// The item with the `SiteAddress.goal` of that run.
  public static let goalItem: String = "goal"
  /// The item that exists if that run has failed.
  public static let errorItem: String = "error"
}
