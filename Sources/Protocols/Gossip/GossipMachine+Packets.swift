import Base
import MessagePack

// Incoming packets.
extension GossipMachine {
  /// Handles one datagram. If it or one of its parts is invalid, the invalid part is dropped and `count` records the
  /// cause.
  public mutating func handleDatagram(
    _ bytes: RawSpan, from peer: SocketAddress, at now: Instant, above: inout some GossipLayer,
    effects: inout Effects
  ) {
    count(\.packetsReceived)
    hasAnsweredNonMember = false
    guard bytes.byteCount > 0 else { return count(.empty) }
    guard blockedAddresses.isEmpty || !blockedAddresses.contains(peer) else { return count(.shunned) }
    var start = 0
    if bytes.byte(at: 0) == GossipMessageKind.label.rawValue {
      guard bytes.byteCount >= 2 else { return count(.label) }
      start = 2 + Int(bytes.byte(at: 1))
      guard start > 2, start <= bytes.byteCount, bytes.extracting(2..<start).equals(configuration.label) else {
        return count(.label)
      }
    } else if !configuration.label.isEmpty {
      return count(.label)
    }
    let body = bytes.extracting(start..<bytes.byteCount)
    if !isEncrypted {
      handlePlain(body, from: peer, at: now, above: &above, effects: &effects)
    } else {
      // The buffer is moved out of `self`, so that writing to it does not copy it.
      var plain = plainScratch
      plainScratch = []
      plain.removeAll(keepingCapacity: true)
      let label = configuration.label
      let isDecrypted = cipher?.open(body, header: RawSpan(), label: label.bytes, into: &plain) ?? false
      if isDecrypted {
        handlePlain(plain.bytes, from: peer, at: now, above: &above, effects: &effects)
      } else {
        warnThrottled(
          .undecryptable, StreamFailure.StreamWarning.undecryptable.text, from: peer, at: now, effects: &effects)
      }
      plainScratch = plain
    }
    scheduleUrgentGossip(at: now, above: above)
  }

  private mutating func handlePlain(
    _ bytes: RawSpan, from peer: SocketAddress, at now: Instant, above: inout some GossipLayer,
    effects: inout Effects
  ) {
    var start = 0
    // A checksummed packet begins with the type byte and a CRC-32 of four bytes.
    if bytes.byteCount >= 5, bytes.byte(at: 0) == GossipMessageKind.checked.rawValue {
      start = 5
      guard CRC32.checksum(bytes.extracting(5..<bytes.byteCount)) == bytes.uint32(at: 1) else {
        return count(.checksum)
      }
    }
    dispatch(
      bytes.extracting(start..<bytes.byteCount), mayExpand: true, mayContain: true, from: peer, at: now,
      above: &above, effects: &effects)
  }

  /// Accepts one compressed and one compound layer, in either order; real senders never nest more deeply.
  private mutating func dispatch(
    _ message: RawSpan, mayExpand: Bool, mayContain: Bool, from peer: SocketAddress, at now: Instant,
    above: inout some GossipLayer, effects: inout Effects
  ) {
    guard message.byteCount > 0 else { return count(.empty) }
    let body = message.extracting(1..<message.byteCount)
    do throws(WireError) {
      switch GossipMessageKind(rawValue: message.byte(at: 0)) {
      case .ping: handlePing(try PingMessage(body), from: peer, at: now, above: &above, effects: &effects)
      case .indirectPing:
        handleIndirectPing(try IndirectPingMessage(body), from: peer, at: now, above: &above, effects: &effects)
      case .ack: handleAck(try AckMessage(body), at: now, effects: &effects)
      case .nack: handleNack(try NackMessage(body))
      case .alive:
        handleAlive(try AliveMessage(body), from: peer, at: now, above: &above, effects: &effects)
      case .suspect:
        let message = try AccusationMessage(body)
        guard admits(message, at: now, effects: &effects) else { return }
        handleSuspect(message, from: peer, at: now, above: &above, effects: &effects)
      case .dead:
        let message = try AccusationMessage(body)
        guard admits(message, at: now, effects: &effects) else { return }
        handleDead(message, from: peer, at: now, above: &above, effects: &effects)
      case .user:
        if body.byteCount > 0 { above.handleUserMessage(body, at: now, effects: &effects) } else { count(.empty) }
      case .compound:
        guard mayContain else { return count(.nesting) }
        var parts = try CompoundMessage(body)
        while parts.hasNext {
          dispatch(
            try parts.next(), mayExpand: mayExpand, mayContain: false, from: peer, at: now, above: &above,
            effects: &effects)
        }
      case .compressed:
        guard mayExpand else { return count(.nesting) }
        try dispatchCompressed(
          try CompressedMessage(body), mayContain: mayContain, from: peer, at: now, above: &above,
          effects: &effects)
      case .pushPull, .encrypted, .checked, .error, .label, nil:
        warnThrottled(.unknownKind, from: peer, at: now, effects: &effects)
      }
    } catch {
      warnThrottled(.malformed, from: peer, at: now, effects: &effects)
    }
  }

  private mutating func dispatchCompressed(
    _ message: CompressedMessage, mayContain: Bool, from peer: SocketAddress, at now: Instant,
    above: inout some GossipLayer, effects: inout Effects
  ) throws(WireError) {
    var expanded = expandedScratch
    expandedScratch = []
    expanded.removeAll(keepingCapacity: true)
    defer { expandedScratch = expanded }
    // Taking 0 only checks that the host has decompression budget left.
    guard expansionLimiter.take(0, from: peer.host, at: now) else { return count(.limit) }
    do {
      // The host is charged for the output even if the decompression fails.
      defer { _ = expansionLimiter.take(expanded.count, from: peer.host, at: now) }
      try message.expand(
        into: &expanded, limit: GossipLimits.decompressedDatagramBytes(compressed: message.buffer.byteCount),
        using: &decompressor)
    }
    dispatch(
      expanded.bytes, mayExpand: false, mayContain: mayContain, from: peer, at: now, above: &above,
      effects: &effects)
  }
}
