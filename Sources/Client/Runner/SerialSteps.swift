/// Runs asynchronous steps one at a time, in order.
final class SerialSteps {
  private var queue: [() -> Void] = []

  /// False after `close`, when the step that was running must not go on.
  var isRunning: Bool { !queue.isEmpty }

  /// The step must call `next` when it is over.
  func enqueue(_ step: @escaping () -> Void) {
    queue.append(step)
    if queue.count == 1 { step() }
  }

  func next() {
    if isRunning { queue.removeFirst() }
    queue.first?()
  }

  /// Drops the steps that have not begun.
  func close() { queue = [] }
}
