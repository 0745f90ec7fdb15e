package errtext

import "strings"

// NotInNamespace is part of the error with which a namespace refuses a service.
const NotInNamespace = "is not supported in a namespace"

// RefusedByNamespace reports whether a namespace has refused a call. That reveals the namespace of a proxy that does
// not announce one.
func RefusedByNamespace(err error) bool {
	return err != nil && strings.Contains(Message(err), NotInNamespace)
}
