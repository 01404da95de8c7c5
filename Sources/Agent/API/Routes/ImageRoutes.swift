import ACL
import HTTP
import Wire
import Workload

/// Container images that are pushed to the cluster.
enum ImageRoutes {
  static let all: [Route] = [
    Route(.get, "/v1/images", rpc(.nomaddListImages, list), "Lists pushed images."),
    Route(.write, "/v1/images", rpc(.nomaddPushImage, push), "Begins or finishes a push; says what is missing."),
    Route(.write, "/v1/images/chunk", rpc(.nomaddUploadImage, upload), "Uploads a part of a layer."),
    Route(.write, "/v1/images/resolve", rpc(.nomaddResolveImage, resolve), "Finds the digest of a registry's image."),
    Route(.delete, "/v1/image/*id", rpc(.nomaddDeleteImage, delete), "Deletes an image's name."),
  ]

  private static func rpc(
    _ method: RPCMethod, _ handle: @escaping @Sendable (APIRequest) throws(APIFailure) -> RouteAction
  ) -> Route.Responder {
    .rpc(method) { request in { () throws(APIFailure) in try handle(request) } }
  }

  private static func list(_ request: APIRequest) throws(APIFailure) -> RouteAction {
    try request.read(.whole(.fields(["Architectures": .list(.string), "Images": .rows(ImageListing.shape)]), .none))
  }

  private static func push(_ request: APIRequest) throws(APIFailure) -> RouteAction {
    try request.write(.whole(ImageProgress.shape, .none), request.posted(PushedImage.self))
  }

  private static func upload(_ request: APIRequest) throws(APIFailure) -> RouteAction {
    var body = ImageRequest()
    body.name = request.text("name")
    body.digest = request.text("digest")
    body.holder = request.text("holder")
    body.chunk.blob = try request.value("blob", status: 400) ?? 0
    body.chunk.offset = try request.value("offset", status: 400) ?? 0
    body.chunk.data = request.http.body
    return try request.write(.nothing(.none), body)
  }

  private static func resolve(_ request: APIRequest) throws(APIFailure) -> RouteAction {
    try request.write(.whole(ImageFetchProgress.shape, .none), request.posted(TaskImage.self))
  }

  private static func delete(_ request: APIRequest) throws(APIFailure) -> RouteAction {
    var body = ImageRequest()
    body.name = request.id
    return try request.write(.nothing(.index), body)
  }
}
