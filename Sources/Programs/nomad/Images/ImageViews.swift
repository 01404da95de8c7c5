import HTTP

/// An element of `GET /v1/images`.
struct ImageView: APIView {
  let json: JSONValue

  var namespace: String { json.text("Namespace") }
  var name: String { json.text("Name") }
  var architecture: String { json.text("Architecture") }
  var blobs: [(digest: String, size: Int)] { json.rows("Blobs").map { ($0.text("Digest"), Int($0.integer("Size"))) } }
  /// Zero if no push has finished.
  var pushTime: Timestamp { json.unixTime("PushTime") }
  var isPushed: Bool { pushTime.nanoseconds > 0 }
  var isCurrent: Bool { json.flag("Current") }
  var copies: Int64? { json["Copies"]?.integer }
  var jobs: [String] { json.texts("Jobs") }
}

/// The reply of `PUT /v1/images` and `PUT /v1/images/resolve`.
struct ImageProgressView: APIView {
  let json: JSONValue

  var isBusy: Bool { json.flag("Busy") }
  var digest: String { json.text("Digest") }
  var holders: [String] { json.texts("Holders") }
  var failure: String { json.text("Failure") }
  var missing: [(blob: Int, offset: Int)] {
    json.rows("Missing").map { (Int($0.integer("Blob")), Int($0.integer("Offset"))) }
  }
}

/// The fields of `PUT /v1/images/resolve`.
enum ImageLookupField: String, BodyField {
  case image = "Image"
  case username = "Username"
  case password = "Password"
  case volumes = "Volumes"
}

/// The fields of `PUT /v1/images`, and of its blobs.
enum ImageField: String, BodyField {
  case name = "Name"
  case architecture = "Architecture"
  case blobs = "Blobs"
  case digest = "Digest"
  case size = "Size"
}
