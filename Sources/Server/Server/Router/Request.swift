import Base
import RPC
import Region
import Wire
import Workload

/// Identifies the caller to which a response is sent.
enum CallerID: Hashable, Sendable {
  case remote(RequestID, SessionID)
  case local(LocalCallID)
}

/// One RPC request to this server. It borrows its body; `RequestTable.RetainedRequest` is the form that can wait.
struct Request: ~Escapable {
  let caller: CallerID
  let method: RPCMethod
  /// `Service.Method`, also for methods that we do not know.
  let name: String
  /// One encoded map.
  let body: RawSpan
  /// The deadline set when the request was first put on hold; nil on its first attempt.
  let until: Instant?
  /// The request is a blocking query that was woken. If it blocks again, it keeps `until` as its deadline.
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

  /// The body as the method's own type.
  func decoded<Body: Record>(as type: Body.Type = Body.self) throws(WireError) -> Body { try Body(decoding: body) }
}

extension RawSpan {
  /// Reads one string field of an encoded map without decoding the request. Empty if there is no such string.
  func text(at key: RequestField<String>) -> String { text(at: key.name) }

  func text(at key: StaticString) -> String {
    var reader = MessagePackReader(self)
    do throws(WireError) {
      for _ in 0..<(try reader.readMapHeader()) {
        if try reader.readRaw().equals(key) { return try reader.readString() }
        try reader.skip()
      }
      return ""
    } catch {
      return ""
    }
  }
}
