import Base
import HTTP
import Testing

@testable import nomad

/// Drives the real conversion and the real plan through drawn histories of an application; see `DeployHistory`.
@Suite struct DeployPropertyTests {
  private struct Outcome {
    var faulty: DeployHistory?
    var questions = 0
    var eventsMax = 0
  }

  /// Each history continues one of the latest by one deploy, so that long ones cost no more than short ones. It ends
  /// at the first history that `isWanted`.
  private func explore(
    count: Int, bug: RunningApplication.PlantedBug? = nil, until isWanted: (DeployHistory) -> Bool
  ) throws -> Outcome {
    var random = RandomSource(seed: 1)
    var outcome = Outcome()
    var recent: [DeployHistory] = []
    for number in 0..<count {
      if number % 25 == 0 { recent = [] }
      var history = recent.suffix(3).randomElement(using: &random) ?? DeployHistory()
      history.cluster.bug = bug
      try history.advance(&random)
      outcome.questions += history.hasAsked ? 1 : 0
      outcome.eventsMax = max(outcome.eventsMax, history.events.count)
      guard !isWanted(history) else {
        outcome.faulty = history
        break
      }
      recent.append(history)
    }
    return outcome
  }

  @Test func `in 2,000 histories nothing is lost without consent, and nothing else is asked`() throws {
    let outcome = try explore(count: 2000) { !$0.faults.isEmpty }
    if let history = outcome.faulty {
      Issue.record("\(history.faults) after\n\(history.events.joined(separator: "\n"))")
    }
    #expect((200...900).contains(outcome.questions) && outcome.eventsMax > 20, "\(outcome.questions) questions")
  }

  @Test(.enabled(if: PlantedBugs.areCompiledIn), arguments: RunningApplication.PlantedBug.allCases)
  func `a planted bug is caught`(bug: RunningApplication.PlantedBug) throws {
    let fault: DeployHistory.Fault =
      switch bug {
      case .overlooksHandover: .ownerChanged
      case .overlooksLeftVolume: .leftBehind
      case .overlooksName: .nameGone
      case .overlooksSecret: .secretReplaced
      case .followsOrderOfFile: .order
      case .renewsSecrets: .notSettled
      case .forgetsSources: .question
      case .overlooksClaims, .keepsLatestInputs: .settingReplaced
      }
    #expect(try explore(count: 2000, bug: bug) { $0.faults.contains(fault) }.faulty != nil)
  }
}
