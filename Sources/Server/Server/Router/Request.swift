import Base
import RPC
import Region
import Wire

/// Who waits for an answer.
enum CallerID: Hashable, Sendable {
  case remote(RequestID, SessionID)
  case local(LocalCallID)
}

/// One RPC request to this server. It borrows its body; `RequestTable.Kept` is the form that can wait.
struct Request: ~Escapable {
  let caller: CallerID
  let method: RPCMethod
  /// `Service.Method`, also for methods that we do not know.
  let name: String
  /// One encoded map.
  let body: RawSpan
  /// Deadline for waiting, if it has waited before.
  let until: Instant?
  /// A blocking query that was woken keeps its deadline.
  var wasBlocked = false
  var options = QueryOptions()

  @_lifetime(copy body)
  init(_ caller: CallerID, _ method: RPCMethod, _ name: String, _ body: RawSpan, until: Instant? = nil) {
    self.caller = caller
    self.method = method
    self.name = method == .unrecognized ? name : method.name
    self.body = body
    self.until = until
  }

  /// A string field of the request; empty if it is missing or not a string.
  func text(_ key: String) -> String { Self.text(key, of: body) }

  static func text(_ key: String, of body: RawSpan) -> String {
    var reader = MessagePackReader(body)
    do throws(WireError) {
      for _ in 0..<(try reader.readMapHeader()) {
        if try reader.readString() == key { return try reader.readString() }
        try reader.skip()
      }
      return ""
    } catch {
      return ""
    }
  }
}
