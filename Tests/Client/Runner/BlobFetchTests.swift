import Archive
import Base
import Crypto
import Glibc
import Reactor
import Testing
import Workload

@testable import Runner

@Suite struct BlobFetchTests {
  private static func blob(_ text: String) -> ImageBlob {
    let (hash, bytes) = (IncrementalSHA256(), Array(text.utf8))
    hash.add(bytes.bytes)
    var blob = ImageBlob()
    blob.digest = hash.finish()?.hexadecimal ?? ""
    blob.size = bytes.count
    return blob
  }

  /// An image of one layer, and the contents of its two blobs.
  private static func image(layer: String) -> (image: PushedImage, contents: [String]) {
    let digest = blob(layer).digest
    let contents = [#"{"os":"linux","architecture":"amd64","rootfs":{"diff_ids":["sha256:\#(digest)"]}}"#, layer]
    var image = PushedImage()
    (image.namespace, image.name, image.architecture) = ("shop", "app:1", "amd64")
    image.blobs = contents.map(blob)
    return (image, contents)
  }

  @Test func `an uploaded chunk waits for those that it has overtaken`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let store = BlobStore(path: host.directory + "/blobs", LoopTasks(on: host.loop))
    var order = ImageOrder()
    (order.verb, order.image, order.chunk.blob) = (.write, Self.image(layer: "abcd").image, 1)
    var replies: [(offset: Int, progress: ImageProgress)] = []
    for (offset, byte) in "abcd".utf8.enumerated().reversed() {
      var writer = GzipWriter()
      var data = GzipWriter.header
      let bytes = [byte]
      let isCompressed = writer.compress(bytes.bytes, into: &data)
      try #require(isCompressed)
      (order.chunk.offset, order.chunk.data) = (offset, data + writer.trailer)
      store.perform(order) { replies.append((offset, $0)) }
    }
    #expect(host.wait { replies.count == 4 })
    #expect(replies.map(\.offset) == [0, 1, 2, 3] && replies.allSatisfy(\.progress.failure.isEmpty))
    #expect(replies.last?.progress.files == [order.image.files[1]])
  }

  @Test func `a fetch reads ahead, and asks for no byte twice`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let (image, contents) = Self.image(layer: (0..<700_000).map(String.init).joined())
    let tasks = LoopTasks(on: host.loop)
    let store = BlobStore(path: host.directory + "/blobs", tasks)
    var (sentBytes, open, mostOpen) = (0, 0, 0)
    var answers: [DelayedCall] = []
    store.callLeader = { request, _, answer in
      var reply = ImageProgress()
      (reply.image, reply.holders) = (image, ["good"])
      guard !request.holder.isEmpty else { return answer(reply) }
      let rest = Array(contents[request.chunk.blob].utf8).dropFirst(request.chunk.offset)
      reply.data = Array(rest.prefix(request.chunk.count))
      sentBytes += reply.data.count
      open += 1
      mostOpen = max(mostOpen, open)
      let call = DelayedCall(on: host.loop, after: .milliseconds(1)) {
        open -= 1
        answer(reply)
      }
      answers.append(call)
    }
    var result: Result<PushedImage, any Error>?
    tasks.start({ try await store.provide(image.reference) }, completion: { result = $0 })
    #expect(host.wait { result != nil })
    #expect(try result?.get() == image)
    #expect(sentBytes == image.blobs.map(\.size).reduce(0, +) && mostOpen > 1)
  }

  @Test func `an image is fetched past bad holders, and then needs no leader while it is whole`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let (image, contents) = Self.image(layer: "layer")

    /// Each call is a new agent on the same disk. Without holders it has no leader.
    func provide(_ reference: ImageReference, holders: [String] = []) -> PushedImage? {
      let tasks = LoopTasks(on: host.loop)
      let store = BlobStore(path: host.directory + "/blobs", tasks)
      store.callLeader = { request, _, answer in
        if holders.isEmpty || request.holder == "down" { return answer(ImageProgress(failure: "no answer")) }
        var reply = ImageProgress()
        (reply.image, reply.holders) = (image, holders)
        if request.holder != "empty" { reply.data = Array(contents[request.chunk.blob].utf8) }
        if request.holder == "damaged" { reply.data.reverse() }
        answer(reply)
      }
      var result: Result<PushedImage, any Error>?
      tasks.start({ try await store.provide(reference) }, completion: { result = $0 })
      #expect(host.wait { result != nil })
      return try? result?.get()
    }

    #expect(provide(image.reference, holders: ["down", "empty", "damaged"]) == nil)
    #expect(provide(image.reference, holders: ["down", "empty", "damaged", "good"]) == image)
    #expect(provide(image.reference) == image)
    #expect(provide(ImageReference(namespace: "other", name: image.name, digest: image.reference.digest)) == nil)
    writeFile("\(host.directory)/blobs/\(image.files[1])", with: [0])
    #expect(provide(image.reference) == nil)
  }
}
