import Base
import HTTP
import MessagePack

/// Reads members of JSON objects. Commands go through an `APIView` for objects of the API.
extension JSONValue {
  /// The member as text: empty if it is missing or null, and its JSON if it is not a string.
  package func text(_ name: String) -> String {
    switch self[name] {
    case .string(let text)?: text
    case .null?, nil: ""
    case let value?: value.text()
    }
  }

  package func flag(_ name: String) -> Bool { self[name]?.bool ?? false }
  package func integer(_ name: String) -> Int64 { self[name]?.integer ?? 0 }
  /// The elements of the array with this name; empty if there is none.
  package func rows(_ name: String) -> [JSONValue] { self[name]?.array ?? [] }
  /// The members of the object with this name, sorted by name.
  package func members(_ name: String) -> [JSONObject.Member] { self[name]?.object?.sorted.members ?? [] }

  /// A member with nanoseconds since 1970.
  package func unixTime(_ name: String) -> Timestamp { Timestamp(nanoseconds: integer(name)) }

  /// A member such as `2026-12-17T08:42:15.5Z`; `nil` when there is none, and for Go's zero time.
  package func timestamp(_ name: String) -> Timestamp? { Timestamp(rfc3339: text(name)) }

  /// A member that is a percentage, with two decimals: `12.50%`.
  package func percent(_ name: String) -> String {
    let hundredths = (self[name]?.number ?? 0) * 100
    guard hundredths >= 0, hundredths < 1e12 else { return "0.00%" }
    let whole = Int64(hundredths + 0.5)
    return "\(whole / 100).\((whole % 100).digits(2))%"
  }

  /// The entries of a map of integers, sorted by name.
  package func counts(_ name: String) -> [(name: String, count: Int64)] {
    members(name).map { ($0.name, $0.value.integer ?? 0) }
  }

  package func texts(_ name: String) -> [String] { rows(name).compactMap(\.string) }
}

/// Nanoseconds since 1970.
package struct Timestamp {
  package var nanoseconds: Int64

  package init(nanoseconds: Int64) { self.nanoseconds = nanoseconds }

  /// Returns `nil` for an invalid time, and for Go's zero time.
  package init?(rfc3339 text: String) {
    guard !text.hasPrefix("0001-"), let nanoseconds = unixNanoseconds(text) else { return nil }
    self.init(nanoseconds: nanoseconds)
  }
}

/// Reads an RFC 3339 time as nanoseconds since 1970; `nil` for anything else.
package func unixNanoseconds(_ text: String) -> Int64? {
  // A time that does not fit into 64 bits has been clamped to `.min` or `.max`.
  GoTime(text: text).map(\.wall.unixNanoseconds).flatMap { $0 == .min || $0 == .max ? nil : $0 }
}

extension String {
  /// This RFC 3339 time as Go prints it: `2026-12-17 08:42:15.5 +0000 UTC`. The times of ACL objects are in UTC.
  package var asGoTime: String { hasSuffix("Z") ? dropLast().replacing("T", with: " ") + " +0000 UTC" : self }

  /// Replaces control characters, because names and messages from jobs could contain terminal escape sequences.
  package func withoutControls(but kept: String = "") -> String {
    func isHarmless(_ scalar: Unicode.Scalar) -> Bool {
      scalar.properties.generalCategory != .control || kept.unicodeScalars.contains(scalar)
    }
    return String(String.UnicodeScalarView(unicodeScalars.map { isHarmless($0) ? $0 : "?" }))
  }
}
