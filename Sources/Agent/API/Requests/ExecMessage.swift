import Base
import HTTP
import Wire

/// Decodes the messages that a caller sends on the `alloc exec` WebSocket. Output is already JSON, and is forwarded
/// unchanged.
public enum ExecMessage {
  /// Twice the longest token. A handshake is parsed on the event loop, before its sender is known.
  private static let handshakeBytesMax = 32 << 10

  /// The token in the first message of a browser, which cannot set headers: `{"version":1,"auth_token":"..."}`.
  public static func token(inHandshake text: [UInt8]) throws(APIFailure) -> String {
    guard text.count <= handshakeBytesMax else {
      throw APIFailure("the handshake has more than \(handshakeBytesMax) bytes; send only the token", status: 400)
    }
    let message: Handshake = try PostedBody(text, type: "wsHandshakeMessage").read()
    guard message.version == 1 else { throw APIFailure("unexpected handshake value: \(message.version)", status: 400) }
    return message.token
  }

  /// Converts a message such as `{"stdin":{"data":"..."}}` to the MessagePack that clients expect; empty for a
  /// keepalive.
  public static func input(_ text: [UInt8]) -> [UInt8] {
    let message: Input? = try? PostedBody(text, type: "").read()
    guard let message, message.input != nil || message.size != nil else { return [] }
    return EncodedFields { field in
      field.derived("Stdin", message.input, .sparse)
      field.derived("TtySize", message.size, .sparse)
    }.packed
  }

  private struct Handshake: Record {
    var version: Int64 = 0
    var token = ""

    mutating func declare(_ field: inout Fields) {
      field("auth_token", &token)
      field("version", &version)
    }
  }

  private struct Input: Record {
    var input: Encoded<Untyped>?
    var size: Encoded<Untyped>?

    mutating func declare(_ field: inout Fields) {
      field("stdin", &input, json: .fields(["Close": .bool, "Data": .base64]))
      field("tty_size", &size, json: .fields(["Height": .integer, "Width": .integer]))
    }
  }
}
