import Base
import Client
import HTTP

/// A condition for the start of a container that has been created.
enum StartCheck: Hashable, Sendable {
  /// Podman has added no unsafe setting. It must precede the next three, which use the container's description.
  case container
  /// The container's image asks for nothing unsafe.
  case image(passesAnnotations: Bool)
  /// `ContainerRoot` finds no irregularity in the container's files.
  case rootFileSystem
  /// The path of the working directory leads only through directories.
  case workingDirectory
  /// The host ports are free. This is checked only now, when a leftover container of the task has released them.
  case freePorts
}

/// The checks that a container has yet to pass. It says what to look at next, judges what was found, and does no I/O.
struct StartChecks: Hashable {
  enum Probe: Hashable {
    /// `GET` this path of Podman's API, and answer with `.description`.
    case describe(String)
    /// Look at this path in the container. Answer with `.clear` for a directory.
    case directory(String)
    case rootFileSystem, freePorts
  }

  enum Finding: Hashable {
    case description(JSONValue)
    case clear
    /// Nothing is at the path, so nothing is below it either.
    case absent
    case refusal(TaskFailure)
  }

  private var remaining: ArraySlice<StartCheck>
  /// Podman's description of the container.
  private var created = JSONValue.null
  /// How many levels of the working directory have passed.
  private var depth = 0

  init(_ checks: [StartCheck]) { remaining = checks[...] }

  /// Nil when every check has passed. Throws if the container must not start.
  mutating func nextProbe(of container: String) throws(TaskFailure) -> Probe? {
    switch remaining.first {
    case nil: return nil
    case .container: return .describe(PodmanAdditions.path(ofContainer: container))
    case .image:
      guard let path = PodmanAdditions.path(ofImageIn: created) else {
        throw TaskFailure(.driver, "Podman has not reported the container's image", isFinal: false)
      }
      return .describe(path)
    case .rootFileSystem: return .rootFileSystem
    case .workingDirectory:
      guard let paths = PodmanAdditions.pathsToWorkingDirectory(ofContainer: created) else {
        throw PodmanAdditions.workingDirectoryRefusal
      }
      if depth < paths.count { return .directory(paths[depth]) }
      remaining.removeFirst()
      return try nextProbe(of: container)
    case .freePorts: return .freePorts
    }
  }

  /// Takes the answer to the last probe. Throws if the container must not start.
  mutating func take(_ finding: Finding) throws(TaskFailure) {
    switch (remaining.first, finding) {
    case (_, .refusal(let refusal)): throw refusal
    case (.container, .description(let description)):
      if let refusal = PodmanAdditions.refusal(ofContainer: description) { throw refusal }
      created = description
    case (.image(let passesAnnotations), .description(let image)):
      if let refusal = PodmanAdditions.refusal(ofImage: image, passesAnnotations: passesAnnotations) { throw refusal }
    case (.workingDirectory, .clear):
      depth += 1
      return
    case (.workingDirectory, .absent), (.rootFileSystem, .clear), (.freePorts, .clear): break
    default: preconditionFailure("a finding answers the last probe")
    }
    remaining.removeFirst()
  }
}
