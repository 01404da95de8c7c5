// Locations and errors of configuration files are part of this module's interface.
@_exported import HCL
