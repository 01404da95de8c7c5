import Base
import Wire

/// `Node.List` and `NodePool.ListNodes`.
public struct NodeListRequest: Record, Sendable {
  /// Empty for all.
  public var pool = ""
  /// The optional parts to include in each entry; nil for none.
  public var fields: NodeStubFields?

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Fields", &fields, .sparse)
    field("Name", &pool, .sparse)
  }
}

/// `NodeMeta.Apply`.
public struct NodeMetaApplyRequest: Record, Sendable {
  public var nodeID = ""
  /// Nil unsets a key.
  public var meta: NameMap<String?> = [:]

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Meta", &meta)
    field(.nodeID, &nodeID)
  }
}

/// `Agent.Host`, about a node or a server, which may be named `leader`.
public struct AgentRequest: Record, Sendable {
  /// The node that is asked; empty if a server is.
  public var nodeID = ""
  /// The server that is asked, or `leader`; empty if a node is.
  public var serverID = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field(.nodeID, &nodeID)
    field("ServerID", &serverID)
  }
}

/// `ACL.CreateClientIntroductionToken`: which new nodes the token admits, and for how long.
public struct NodeIntroduction: Record, Sendable {
  /// Empty: any name.
  public var name = ""
  /// The node pool that the new node may join.
  public var pool = ""
  /// Zero: the servers' default.
  public var lifetime = Interval.zero

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("NodeName", &name)
    field("NodePool", &pool)
    field("TTL", &lifetime, json: .duration)
  }
}

/// `Search.PrefixSearch` and `Search.FuzzySearch`.
public struct SearchRequest: Record, Sendable {
  /// The kind of object, or `all`.
  public var context = ""
  /// What the IDs must start with, for `Search.PrefixSearch`.
  public var prefix = ""
  /// For a fuzzy search.
  public var text = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Context", &context)
    field("Prefix", &prefix)
    field("Text", &text, .sparse)
  }
}

/// `Event.Stream`.
public struct EventSubscription: Record, Sendable {
  /// Keys by topic.
  public var topics: [String: [String]] = [:]
  /// The Raft index at which the stream starts.
  public var index: UInt64 = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Index", &index)
    field("Topics", &topics)
  }
}

/// `ServiceRegistration.GetService`.
public struct ServiceQuery: Record, Sendable {
  /// The service's name, which all its instances share.
  public var name = ""
  /// `COUNT|KEY` selects some instances, always the same for one key; empty for all.
  public var choice = ""
  /// Leaves out the instances that have a failing check. Nomad's servers ignore it.
  public var isPassingOnly = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Choose", &choice)
    field("PassingOnly", &isPassingOnly, .omitEmpty)
    field("ServiceName", &name)
  }
}

/// `Variables.RenewLock`.
public struct LockRenewal: Record, Sendable {
  /// The path of the locked variable.
  public var path = ""
  /// Proves that the caller holds the lock.
  public var lockID = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("LockID", &lockID)
    field(.path, &path)
  }
}

/// `Keyring.Rotate`.
public struct KeyRotation: Record, Sendable {
  /// Empty selects the only supported algorithm.
  public var algorithm = ""
  /// All variables are encrypted again.
  public var isFull = false
  /// Unix nanoseconds at which the key becomes active; 0: immediately.
  public var publishTime: Int64 = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Algorithm", &algorithm)
    field("Full", &isFull)
    field("PublishTime", &publishTime)
  }
}

/// `Keyring.Delete`.
public struct KeyDeletion: Record, Sendable {
  /// The UUID of the root key to delete.
  public var keyID = ""
  /// Deletes the key even if it is in use.
  public var isForced = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Force", &isForced)
    field(.keyID, &keyID)
  }
}
