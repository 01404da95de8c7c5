import Base
import RPC
import State
import Wire

/// Limits on the text and the number of values in a request, which are checked before any of it is decoded.
///
/// Swift normalises text outside ASCII whenever it compares or hashes it, which is about a hundred times slower than
/// reading it. The fields of the request itself are names, which are looked up and quoted on the event loop.
extension ServerCore {
  private static let fieldBytesMax = 256 << 10
  private static let nonASCIIBytesMax = 2 << 20
  private static let valuesMax = 100_000

  /// The limit that the request exceeds, if any. A request that is malformed is left to its decoder.
  func exceededLimit(of request: borrowing Request) -> RequestError? {
    // A node's report quotes its tasks, which must not be able to have the report refused by a short text.
    let refusesRuns = request.method.isAudited
    guard refusesRuns || request.body.byteCount > Self.valuesMax else { return nil }
    if request.method.permission == .server, [.server, .unchecked].contains(origin(of: request.caller).certificate) {
      return nil
    }
    guard let text = try? MessagePackText(of: request.body, limit: Self.nonASCIIBytesMax) else { return nil }
    guard text.fieldCount <= Self.fieldsMax else { return .undecodable(.tooLarge) }
    guard Self.hasFewEnoughValues(text, for: request.method) else {
      return .coded(400, "the request has too many entries in its maps and lists: shorten them, or split the request")
    }
    do {
      try RequestError.checkSize(text.longestField, of: "a name or option of the request", limit: Self.fieldBytesMax)
      try RequestError.checkSize(text.nonASCIIBytes, of: "the text outside ASCII", limit: Self.nonASCIIBytesMax)
    } catch {
      return error
    }
    guard refusesRuns, text.hasOverlongRun, request.method != .serviceRegistrationDeleteByID else { return nil }
    return .coded(400, "a text has 64 combining marks or 256 flags in a row: shorten it, or encode it with base64")
  }

  private static func hasFewEnoughValues(_ text: MessagePackText, for method: RPCMethod) -> Bool {
    switch method {
    // A large job is decoded on another thread, and has limits of its own.
    case .jobRegister, .jobPlan, .jobValidate: true
    // Nomad's clients report all allocations at once, with dozens of fields for each task event.
    case .nodeUpdateAllocation: text.elementCount <= valuesMax
    case .serviceRegistrationUpsert: text.valueCount <= 2 * valuesMax
    default: text.valueCount <= valuesMax || method.permission == .management
    }
  }
}
