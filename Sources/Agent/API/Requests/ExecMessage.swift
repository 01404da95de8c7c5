import Base
import HTTP
import Wire

/// What arrives on the WebSocket of `alloc exec`. What the program writes is JSON already, and is passed on as it is.
public enum ExecMessage {
  /// The token in the first message of a browser, which cannot set headers: `{"version":1,"auth_token":"..."}`.
  public static func token(inHandshake text: [UInt8]) throws(APIFailure) -> String {
    let message = try RequestBody(text, type: "wsHandshakeMessage")
    let version = try message.integer("version", goType: "int")
    guard version == 1 else { throw APIFailure("unexpected handshake value: \(version)", status: 400) }
    return try message.string("auth_token")
  }

  /// `{"stdin":{"data":"..."}}` and the like as the MessagePack that clients take; empty for a keepalive.
  public static func input(_ text: [UInt8]) -> [UInt8] {
    let message = (try? JSONValue(parsing: text))?.object
    let input = message?.member(ignoringCase: "stdin")?.object
    let size = message?.member(ignoringCase: "tty_size")?.object
    guard input != nil || size != nil else { return [] }
    func number(_ name: String) -> JSONValue { .integer(size?.member(ignoringCase: name)?.integer ?? 0) }
    return Fields.packed { field in
      if let input {
        field.group("Stdin") {
          $0.add("Close", input.member(ignoringCase: "close") == .bool(true))
          $0.add("Data", (try? Base64.decode(input.member(ignoringCase: "data")?.string ?? "")) ?? [])
        }
      }
      if size != nil { field.add("TtySize", ["Height": number("height"), "Width": number("width")] as JSONValue) }
    }
  }
}
