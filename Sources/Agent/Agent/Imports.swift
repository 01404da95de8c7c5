// The settings are part of this module's interface. They lie below it, so that `Configuration` need not wait for it.
@_exported import AgentSettings
