// Bodies are JSON: importers of HTTP need both.
@_exported import JSON
