// Package front tests members with what stands in front of them: nginx and HAProxy with the settings in
// examples/proxies, monitors, start scripts, and a limit of memory.
package front
