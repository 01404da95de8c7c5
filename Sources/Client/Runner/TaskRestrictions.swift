import Base
import Client
import Glibc
import Workload

/// Which drivers and users the operator allows, and what tasks of `exec` and `raw_exec` may have.
public struct TaskRestrictions: Sendable {
  /// `driver.allowlist`; empty allows all.
  private var allowedDrivers: [String] = []
  /// `driver.denylist`.
  private var deniedDrivers: [String] = []
  /// `user.denylist`, for the drivers of `user.checked_drivers`.
  private var deniedUsers = ["root", "Administrator"]
  private var checkedDrivers = ["exec", "qemu", "java"]
  /// `denied_host_uids` and `denied_host_gids`, by driver.
  private var deniedUserIDs: [String: [ClosedRange<UInt32>]] = [:]
  private var deniedGroupIDs: [String: [ClosedRange<UInt32>]] = [:]
  /// Patterns for the variables that no `raw_exec` task gets.
  private(set) var deniedVariables: [String] = []
  /// `allow_caps` of `exec`, without `cap_`; nil unless the operator has set it.
  private(set) var execCapabilities: [String]?
  /// The namespaces of the host, `pid` and `ipc`, that an `exec` task may ask for, and those that it gets by default.
  private(set) var execAllowedNamespaces: Set<String> = []
  private(set) var execDefaultNamespaces: Set<String> = []

  public init() {}

  /// Reads `client.options`, which include those of the plugins' blocks. Throws for a value that cannot be read.
  public mutating func apply(_ options: NameMap<String>) throws(TaskFailure) {
    for (key, text) in options {
      let list = text.optionList
      let parts = key.fields(separatedBy: ".")
      switch key {
      case "driver.allowlist", "driver.whitelist": allowedDrivers += list
      case "driver.denylist", "driver.blacklist": deniedDrivers += list
      case "user.denylist": deniedUsers = list + (options["user.blacklist"]?.optionList ?? [])
      case "user.blacklist" where options["user.denylist"] == nil: deniedUsers = list
      case "user.checked_drivers":
        // Both names lead to the same engine, and the job chooses between them.
        let engineDrivers = ["docker", "podman"]
        checkedDrivers = list + (list.contains(where: engineDrivers.contains) ? engineDrivers : [])
      case "exec.denied_host_uids", "raw_exec.denied_host_uids": deniedUserIDs[parts[0]] = try Self.ranges(list, key)
      case "exec.denied_host_gids", "raw_exec.denied_host_gids": deniedGroupIDs[parts[0]] = try Self.ranges(list, key)
      case "raw_exec.denied_envvars": deniedVariables = list
      case "exec.allow_caps": execCapabilities = try Self.capabilities(list, key)
      case "exec.allowed_modes.pid", "exec.allowed_modes.ipc":
        if DockerSettings.matches("host", list) { execAllowedNamespaces.insert(parts[2]) }
      case "exec.default_pid_mode", "exec.default_ipc_mode":
        guard text == "host" || text == "private" else {
          throw TaskFailure(.setup, "\(key) is \(text.quoted), but must be \"private\" or \"host\"")
        }
        if text == "host" { execDefaultNamespaces.insert(key == "exec.default_pid_mode" ? "pid" : "ipc") }
      default: break
      }
    }
    // A user with a group, or a range of IDs, would match nobody.
    for entry in deniedUsers
    where entry.contains(":") || UInt32(entry) == nil && entry.allSatisfy({ $0.isNumber || $0 == "-" }) {
      throw TaskFailure(.setup, "user.denylist has \(entry.quoted); list single names or IDs, like \"root,1000\"")
    }
    execAllowedNamespaces.formUnion(execDefaultNamespaces)
  }

  private static func ranges(_ list: [String], _ key: String) throws(TaskFailure) -> [ClosedRange<UInt32>] {
    try list.map { text throws(TaskFailure) in
      let bounds = text.fields(separatedBy: "-").map { UInt32($0) }
      guard bounds.count <= 2, let low = bounds.first ?? nil, let high = bounds.last ?? nil, low <= high else {
        throw TaskFailure(.setup, "\(key) has \(text.quoted); write IDs and ranges, like \"0,10-15\"")
      }
      return low...high
    }
  }

  private static func capabilities(_ list: [String], _ key: String) throws(TaskFailure) -> [String] {
    let names = list.map(DockerSettings.plainName)
    if let unknown = names.first(where: { $0 != "all" && !DockerSettings.capabilities.contains($0) }) {
      throw TaskFailure(.setup, "\(key) has \(unknown.quoted), which is no capability of Linux; correct or remove it")
    }
    return names.contains("all") ? DockerSettings.capabilities : names
  }

  /// The agent's environment variables that the tasks of a driver must not get, by the name of the driver.
  public func withheldVariables(among names: [String]) -> [String: Set<String>] {
    ["raw_exec": Set(names.filter { DockerSettings.matches($0, deniedVariables) })]
  }

  /// Whether the driver passes `driver.allowlist` and `driver.denylist`.
  public func allows(driver: String) -> Bool {
    !deniedDrivers.contains(driver) && (allowedDrivers.isEmpty || allowedDrivers.contains(driver))
  }

  /// The ID that an entry of `user.denylist` stands for; nil for a name that the host lacks.
  private static func userID(_ entry: String) -> UInt32? { UInt32(entry) ?? HostUser(named: entry)?.id }

  /// Rejects a task whose driver or user the operator has ruled out.
  func check(_ task: TaskSpecification) throws(TaskFailure) {
    guard allows(driver: task.driver) else {
      throw TaskFailure(
        .driver, "driver \(task.driver.quoted) is ruled out by driver.allowlist or driver.denylist in client.options")
    }
    let runsOnHost = DriverCapabilities(of: task.driver).runsOnHost
    let user = runsOnHost ? HostUser(of: task) : nil
    // The user of a container may come with a group, and another name or a number may stand for a denied user.
    let name = user?.name ?? String(task.user.prefix { $0 != ":" })
    let id = user?.id ?? UInt32(name)
    if checkedDrivers.contains(task.driver),
      deniedUsers.contains(where: { $0 == name || id != nil && Self.userID($0) == id })
    {
      throw TaskFailure(
        .hook, "validate: running as user \(name.quoted) is disallowed; see user.denylist in client.options")
    }
    // An image chooses its default user and maps names to IDs, so only a numeric user is known to be neither root nor a
    // denied ID.
    if !runsOnHost, checkedDrivers.contains(task.driver), id == nil,
      let denied = deniedUsers.first(where: { UInt32($0) != nil || Self.userID($0) == 0 })
    {
      throw TaskFailure(
        .hook,
        "validate: the image could run as \(denied), which is disallowed by user.denylist in client.options; set the "
          + "task's user to a number with a group, such as \"65534:65534\"")
    }
    // A user that the host lacks is reported when the process starts.
    guard let user else { return }
    let place = "in the client's plugin \(task.driver.quoted)"
    if deniedUserIDs[task.driver, default: []].contains(where: { $0.contains(user.id) }) {
      throw TaskFailure(
        .driver, "failed host user validation: running as uid \(user.id) is disallowed; see denied_host_uids \(place)")
    }
    for group in user.groups where deniedGroupIDs[task.driver, default: []].contains(where: { $0.contains(group) }) {
      throw TaskFailure(
        .driver, "failed host user validation: running as gid \(group) is disallowed; see denied_host_gids \(place)")
    }
  }
}

extension String {
  /// The entries of an option whose value is a list.
  public var optionList: [String] { split { $0 == "," || $0.isWhitespace }.map(String.init) }
  /// Whether an option with this value is switched on.
  public var isOptionOn: Bool { ["1", "t", "true"].contains(lowercased()) }
}
