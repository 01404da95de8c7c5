extension Dispatcher {
  /// The variables that describe one cluster. `-cluster` ignores them, so that a token never goes to another one.
  static let clusterVariables = [
    "NOMAD_ADDR", Invitation.variable, "NOMAD_TOKEN", "NOMAD_CACERT", "NOMAD_CAPATH", "NOMAD_TLS_SERVER_NAME",
    "NOMAD_HTTP_AUTH",
  ]

  /// Like `run`, with the chosen saved cluster, or else the local agent, behind the environment.
  func runInChosenCluster(_ words: [String]) -> Int32 {
    let command = command(for: words)
    // `run` reports a command line that cannot be parsed.
    let flags = command.flatMap { try? $0.flags(Array(words.dropFirst($0.words.count))) }
    let option = flags.flatMap { $0.ifGiven(.cluster, $0.string) }
    // A URL given to `operator api` may name another agent, which must not get this cluster's token.
    let namesURL = command?.name == "operator api" && words.contains { $0.contains("://") }
    let namesAgent = namesURL || flags?.isGiven(.address) == true
    let given: (String) -> String? = { [environment] name in
      guard let option else { return environment(name) }
      return name == SavedClusters.variable ? option : Self.clusterVariables.contains(name) ? nil : environment(name)
    }
    if let command, flags != nil, command.commandLine.options.contains(where: \.isGeneral) {
      do throws(SystemError) {
        guard option == nil || option != "" && !namesAgent else {
          throw SystemError(text: "-cluster takes the name of a saved cluster, and no address beside it.")
        }
        if !namesAgent { try Self.checkChoice(given) }
      } catch {
        console.error(error.text)
        return command.errorCode
      }
    }
    let defaults = namesAgent ? [:] : variablesOfLocalAgent(given)
    var chosen = self
    chosen.environment = { name in
      // An empty address or invitation names nothing, while an empty token asks for anonymous requests.
      given(name) == "" && name != "NOMAD_TOKEN" ? defaults[name] ?? "" : given(name) ?? defaults[name]
    }
    return chosen.run(words)
  }

  private static func checkChoice(_ environment: (String) -> String?) throws(SystemError) {
    let isNamed = environment(SavedClusters.variable)?.isEmpty == false
    if let other = ["NOMAD_ADDR", Invitation.variable].first(where: { environment($0)?.isEmpty == false }) {
      if isNamed { throw SystemError(text: "Both \(SavedClusters.variable) and \(other) name a cluster; unset one.") }
    } else if let saved = SavedClusters(environment) {
      if let name = saved.chosen { try saved.require(name) }
    } else if isNamed {
      throw SystemError(text: "This user has no home directory, and so no saved clusters; set HOME.")
    }
  }
}
