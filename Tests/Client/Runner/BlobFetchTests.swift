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

  @Test func `an image is fetched past bad holders, and then needs no leader while it is whole`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let layer = Self.blob("layer").digest
    let contents = [#"{"os":"linux","architecture":"amd64","rootfs":{"diff_ids":["sha256:\#(layer)"]}}"#, "layer"]
    var image = PushedImage()
    (image.namespace, image.name, image.architecture) = ("shop", "app:1", "amd64")
    image.blobs = contents.map(Self.blob)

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
