import Base

/// What happens on the network of an experiment. Only numbers, because there are millions of them.
struct NetworkEvent {
  enum Kind: UInt8 {
    case wake, unblocked, datagram, accepted, connected, refused, received, ended, action
  }

  let time: Instant
  let kind: Kind
  /// A member or a stream, depending on `kind`.
  let subject: Int32
  /// A packet or a time stamp, depending on `kind`.
  let detail: Int32
}

extension EventQueue<NetworkEvent> {
  mutating func push(_ kind: NetworkEvent.Kind, subject: Int, detail: Int = 0, at time: Instant) {
    push(NetworkEvent(time: time, kind: kind, subject: Int32(subject), detail: Int32(detail)), at: time)
  }
}
