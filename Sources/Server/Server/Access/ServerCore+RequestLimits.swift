import Base
import RPC
import State
import Wire

/// Limits on the text of a request, which hold for every method and are checked before any of it is decoded.
///
/// Swift normalises text outside ASCII whenever it compares or hashes it, which is about a hundred times slower than
/// reading it. The fields of the request itself are names, which are looked up and quoted on the event loop.
extension ServerCore {
  private static let fieldBytesMax = 256 << 10
  private static let nonASCIIBytesMax = 2 << 20

  /// The limit that the request exceeds, if any. A request that is malformed is left to its decoder.
  func exceededLimit(of request: borrowing Request) -> RequestError? {
    // A node's report quotes its tasks, which must not be able to have the report refused by a short text.
    let refusesRuns = request.method.isAudited
    guard refusesRuns || request.body.byteCount > Self.fieldBytesMax else { return nil }
    if request.method.permission == .server, [.server, .unchecked].contains(origin(of: request.caller).certificate) {
      return nil
    }
    guard let text = try? MessagePackText(of: request.body, limit: Self.nonASCIIBytesMax) else { return nil }
    guard text.fieldCount <= Self.fieldsMax else { return .undecodable(.tooLarge) }
    do {
      try RequestError.checkSize(text.longestField, of: "a name or option of the request", limit: Self.fieldBytesMax)
      try RequestError.checkSize(text.nonASCIIBytes, of: "the text outside ASCII", limit: Self.nonASCIIBytesMax)
    } catch {
      return error
    }
    guard refusesRuns, text.hasOverlongRun, request.method != .serviceRegistrationDeleteByID else { return nil }
    return .coded(400, "a text has 64 combining marks or 256 flags in a row: shorten it, or encode it with base64")
  }
}
