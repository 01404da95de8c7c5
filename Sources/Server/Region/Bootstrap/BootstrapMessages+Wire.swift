import Base
import Wire

// The bootstrap protocol's RPC bodies: maps with string keys, unknown keys ignored, as everywhere on this port.

extension BootstrapRequest.Kind: WireEnum {}
extension BootstrapReply.Answer: WireEnum {}

extension BootstrapServer: Record {
  public init() { self.init(id: "", address: "") }

  public mutating func declare(_ field: inout Fields) {
    field("ID", &id)
    field("Address", &address)
  }
}

extension BootstrapRequest: Record {
  public init() {
    self.init(kind: .prepare, ballot: Ballot(counter: 0, proposer: ""), sender: .init(), expect: 0, servers: [])
  }

  public mutating func declare(_ field: inout Fields) {
    field("Cluster", &cluster)
    field("Force", &isForced)
    field("Kind", &kind)
    field("Counter", &ballot.counter)
    field("Proposer", &ballot.proposer)
    field("SenderID", &sender.id)
    field("SenderAddress", &sender.address)
    field("RecipientID", &recipient.id, .omitEmpty)
    field("RecipientAddress", &recipient.address, .omitEmpty)
    field("Expect", &expect)
    field("Servers", &servers, .neverNil)
  }

  /// Throws `.tooLarge` for too many servers, or a cluster ID of more than 64 bytes.
  public mutating func finishReading() throws(WireError) {
    guard cluster.utf8.count <= 64, servers.count <= BootstrapMachine.serversMax else { throw .tooLarge }
  }
}

extension BootstrapReply: Record {
  public init() { self.init(.no) }

  public mutating func declare(_ field: inout Fields) {
    field("Answer", &answer, .required)
    field("Reason", &reason)
  }
}

/// The form on disk. Checksums are left to the file store.
extension BootstrapRecord: WireValue {
  private struct Stored: Record {
    var version: UInt64 = 1
    var counter: UInt64 = 0
    /// Nil without a promise.
    var ballot: UInt64?
    var metCluster: String = ""
    var promise = Promise(ballot: Ballot(counter: 0, proposer: ""), servers: [], isDecided: false)

    mutating func declare(_ field: inout Fields) {
      field("Version", &version)
      field("Counter", &counter)
      field("BallotCounter", &ballot, .sparse)
      field("BallotProposer", &promise.ballot.proposer, .sparse)
      field("Cluster", &promise.cluster, .sparse)
      field("Decided", &promise.isDecided, .sparse)
      field("MetCluster", &metCluster, .sparse)
      field("Servers", &promise.servers, .sparse)
    }
  }

  /// Throws if the record is damaged, and `.malformed` for an unknown version.
  public init(_ reader: inout MessagePackReader) throws(WireError) {
    var stored = try Stored(&reader)
    guard stored.version == 1 else { throw .malformed }
    self.init()
    stored.promise.ballot.counter = stored.ballot ?? 0
    counter = stored.counter
    metCluster = stored.metCluster
    promise = stored.ballot == nil ? nil : stored.promise
  }

  public func pack(into out: inout [UInt8]) {
    var stored = Stored(counter: counter, ballot: promise?.ballot.counter, metCluster: metCluster)
    if let promise { stored.promise = promise }
    stored.pack(into: &out)
  }

  public static var shape: Shape { Stored.shape }
}
