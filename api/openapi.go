package api

import _ "embed" // for openapi.json

//go:embed openapi.json
var openAPI string

// OpenAPI returns the description of the HTTP API in the OpenAPI format, as JSON.
func OpenAPI() string { return openAPI }
