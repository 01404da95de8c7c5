import Base
import Client
import Glibc
import HTTP
import Workload

/// Reads one file, or a task's numbered log files as if they were one, in chunks. A file stays open until its end,
/// where its path is looked up again. The reader can move between threads.
struct FileReader: Sendable {
  enum Step: Sendable {
    case content([UInt8])
    /// At the end of a file that may grow.
    case waiting
    case ended(FileFailure?)
  }

  private let tree: AllocationTree
  let request: FileRequest
  /// The log file being read.
  private var number = 0
  /// The last listing of the log files. A task can create many, so the directory is not listed again for each of them.
  private var listed: ArraySlice<Int> = []
  private var offset: Int64 = 0
  private var remaining: Int64
  private var opened: OpenedFile?
  /// It doubles with each full chunk of plain content, so that only a reader who keeps up gets large ones.
  private var nextChunkBytes = Self.chunkBytes
  private var hasBegun = false
  /// Reading began after the oldest output that is kept.
  private var skipsOldestOutput = false

  static let chunkBytes = 64 << 10
  private static let chunkBytesMax = 480 << 10
  static let gapText = "\n[nomadd: output may be missing here, because the log was rotated; raise max_files]\n"

  init(_ request: FileRequest, in allocations: String) {
    self.request = request
    tree = AllocationTree(allocations, request.allocation)
    remaining = request.limit > 0 ? request.limit : .max
  }

  /// Blocks on disk I/O.
  mutating func next() -> Step {
    do throws(FileFailure) {
      if !hasBegun {
        try begin()
        hasBegun = true
      }
      switch request.content {
      case .file(let path): return try readFile(path)
      case .log(let task, let stream): return try readLog(task, stream)
      }
    } catch {
      return .ended(error)
    }
  }

  private mutating func begin() throws(FileFailure) {
    switch request.content {
    case .file(let path):
      do throws(FileFailure) {
        let file = try tree.open(path)
        opened = file
        offset = request.isFromEnd ? max(0, file.size - request.offset) : request.offset
      } catch {
        throw FileFailure(error.status == 404 ? 400 : error.status, error.text)
      }
    case .log(let task, let stream):
      let numbers = numbers(task, stream)
      guard let last = numbers.last else {
        throw FileFailure(404, "log entry for task \"\(task)\" and log type \"\(stream)\" not found")
      }
      var sizes: [Int64] = []
      for number in numbers { sizes.append(try openLog(path(task, stream, number))?.size ?? 0) }
      // A task can create sparse files of any size.
      let total = sizes.reduce(Int64(0)) { $0 + min($1, Int64.max - $0) }
      listed = numbers[...]
      number = last
      offset = request.isFromEnd ? max(0, total - request.offset) : min(total, request.offset)
      skipsOldestOutput = offset > 0
      for (candidate, size) in zip(numbers, sizes) {
        number = candidate
        if offset < size || candidate == last { break }
        offset -= size
      }
    }
  }

  private mutating func readFile(_ path: String) throws(FileFailure) -> Step {
    if let file = opened.take() {
      if let step = readChunk(file, path) { return step }
      guard request.follows else { return .ended(nil) }
    }
    let file: OpenedFile
    do throws(FileFailure) { file = try tree.open(path) } catch {
      guard request.follows, error.status == 404 else { throw error }
      // The deletion is reported once. Setting `remaining` to 0 makes the next call end the stream.
      guard remaining > 0 else { return .ended(nil) }
      remaining = 0
      return .content(frame([], path, event: "file deleted"))
    }
    if request.follows, file.size < offset {
      offset = 0
      return .content(frame([], path, event: "file truncated"))
    }
    return readChunk(file, path) ?? (request.follows && remaining > 0 ? .waiting : .ended(nil))
  }

  private mutating func readLog(_ task: String, _ stream: String) throws(FileFailure) -> Step {
    var mayList = request.follows
    while true {
      let path = path(task, stream, number)
      let file = opened == nil ? try openLog(path) : opened.take()
      if let file, let step = readChunk(file, path) { return step }
      let current = number
      if mayList, listed.last ?? 0 <= current {
        listed = numbers(task, stream)[...]
        mayList = false
      }
      listed = listed.drop { $0 <= current }
      guard let next = listed.first else { return request.follows ? .waiting : .ended(nil) }
      // Lines may have been appended to this file before the next one was created.
      if let file, let step = readChunk(file, path) { return step }
      let gap = request.follows && (file == nil || next > current + 1) ? gapMark(in: path, before: next) : nil
      number = next
      offset = 0
      if let gap { return .content(gap) }
    }
  }

  /// Tells a follower that a file was deleted before it was read to its end. The mark is part of the text, so that
  /// every client shows it. It has the time of the output after it.
  private func gapMark(in path: String, before next: Int) -> [UInt8] {
    let text = Array(Self.gapText.utf8)
    var ahead = self
    ahead.number = next
    ahead.offset = 0
    guard var output = ahead.withTimes(text) else { return frame(text, path) }
    output.text = text
    output.times = Array(output.times.prefix(1))
    output.file = number
    output.offset = offset
    return output.payload
  }

  /// Nil if the file is gone, as happens to the oldest ones on rotation. No link is followed, because the right to
  /// read logs does not include other files.
  private func openLog(_ path: String) throws(FileFailure) -> OpenedFile? {
    do throws(FileFailure) { return try tree.open(path, links: .refused) } catch {
      if error.status == 404 { return nil }
      throw error
    }
  }

  private mutating func readChunk(_ file: OpenedFile, _ path: String) -> Step? {
    let bytes = file.read(at: offset, Int(min(Int64(nextChunkBytes), remaining)))
    let mayGrow = bytes.count == nextChunkBytes && request.isPlain && !request.wantsTimes
    nextChunkBytes = mayGrow ? min(2 * nextChunkBytes, Self.chunkBytesMax) : Self.chunkBytes
    guard !bytes.isEmpty else { return nil }
    opened = file
    let timed = withTimes(bytes)
    let count = Int64(timed?.text.count ?? bytes.count)
    offset += count
    remaining -= count
    return .content(timed?.payload ?? frame(bytes, path))
  }

  /// Nil unless times are wanted.
  private func withTimes(_ bytes: [UInt8]) -> TimedOutput? {
    guard request.wantsTimes, case .log(let task, let stream) = request.content else { return nil }
    var output = TimedOutput()
    output.text = bytes
    output.file = number
    output.offset = offset
    output.hasOlderOutput = skipsOldestOutput
    LogTimes(ofLog: "\(task).\(stream).\(number)", in: tree)?.fill(&output)
    return output
  }

  private func path(_ task: String, _ stream: String, _ number: Int) -> String {
    "alloc/logs/\(task).\(stream).\(number)"
  }

  private func numbers(_ task: String, _ stream: String) -> [Int] {
    let logs = try? tree.find("alloc/logs", for: "open", links: .refused)
    let prefix = "\(task).\(stream)."
    // The task can put links and directories here, which are not logs.
    return logs?.withDescriptorPath { place in
      FileTree.numbers(in: place, after: prefix).filter {
        FileTree.status("\(place)/\(prefix)\($0)").map { $0.st_mode & S_IFMT } == S_IFREG
      }
    } ?? []
  }

  /// What a stream's caller receives: the raw bytes, or a JSON frame around them.
  private func frame(_ bytes: [UInt8], _ path: String, event: String = "") -> [UInt8] {
    if request.isPlain { return bytes }
    var json = JSONWriter()
    json.beginObject()
    if !bytes.isEmpty {
      json.name("Data")
      json.write(Base64.encode(bytes.bytes))
    }
    json.name("File")
    json.write(path)
    if !event.isEmpty {
      json.name("FileEvent")
      json.write(event)
    }
    if offset > 0 {
      json.name("Offset")
      json.write(offset)
    }
    json.endObject()
    return json.finish()
  }
}
