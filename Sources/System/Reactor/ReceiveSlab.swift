import Base
import CSystem

/// The memory into which all sockets of a loop receive. One slab is enough, because the bytes are passed to the
/// delegate before the next read. It is mapped instead of allocated, so only pages touched by traffic are resident.
@safe final class ReceiveSlab {
  /// Large enough for any UDP payload, so no datagram is truncated.
  static let slotBytes = 65_536
  static let slots = 16
  static let streamReadBytes = 65_536
  /// For the RPC port, where files and logs arrive. Each buffer costs a turn of the loop.
  static let bulkReadBytes = 262_144

  let base: UnsafeMutableRawPointer

  init() throws(LoopError) {
    guard let memory = unsafe csystem_map(Self.slotBytes * Self.slots) else {
      // -12 is `-ENOMEM`.
      throw LoopError(-12, "cannot map the receive slab")
    }
    unsafe base = memory
  }

  deinit { unsafe csystem_unmap(base, Self.slotBytes * Self.slots) }
}
