import Base
import HTTP
import Wire

extension QueryOptions {
  /// Parses the query parameters that most endpoints share.
  init(_ query: HTTPQuery, token: String, region ownRegion: String) throws(APIFailure) {
    self.init()
    if let text = query.first("wait") {
      guard let wait = GoDuration.parse(text) else { throw APIFailure("Invalid wait time", status: 400) }
      maxQueryTime = wait
    }
    if let text = query.first("index") {
      guard let index = UInt64(text), text.utf8.first != UInt8(ascii: "+") else {
        throw APIFailure("Invalid index", status: 400)
      }
      minQueryIndex = index
    }
    if let text = query.first("stale") {
      guard let flag = text.isEmpty ? true : Bool(word: text) else {
        throw APIFailure("Expect `true` or `false` for `stale` query string parameter", status: 400)
      }
      allowStale = flag
    }
    if let text = query.first("reverse"), let flag = text.isEmpty ? true : Bool(word: text) { reverse = flag }
    if let text = query.first("per_page") {
      guard let count = Int32(text) else {
        throw APIFailure("Expect a number for `per_page` query string parameter", status: 400)
      }
      perPage = count
    }
    region = query.first("region").flatMap { $0.isEmpty ? nil : $0 } ?? ownRegion
    namespace = query.namespace
    prefix = query.first("prefix") ?? ""
    nextToken = query.first("next_token") ?? ""
    filter = query.first("filter") ?? ""
    authToken = token
  }
}

extension HTTPQuery {
  var namespace: String { first("namespace").flatMap { $0.isEmpty ? nil : $0 } ?? "default" }
}
