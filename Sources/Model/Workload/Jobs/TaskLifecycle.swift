import Base
import Wire

/// When a task runs, relative to the main tasks of its group. Nomad's `TaskLifecycleConfig`, in the resources of an
/// allocation.
public struct TaskLifecycle: Record, Hashable, Sendable {
  /// The `hook` of a `lifecycle` block; `none` for a main task.
  public typealias Hook = LifecycleFields.Hook

  /// The phase in which the task runs; `none` for a main task.
  public var hook = Hook.none
  /// A prestart task that keeps running alongside the main tasks.
  public var isSidecar = false

  public init(hook: Hook, isSidecar: Bool = false) {
    self.hook = hook
    self.isSidecar = isSidecar
  }

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("Hook", &hook)
    field("Sidecar", &isSidecar)
  }
}
