// Package manual runs the commands and the code of the README and of pages in docs.
//
// # Commands
//
// A block of the language sh has commands that must succeed. A block of the language console has commands after
// "$ ", each with its output, in which "…" stands for any text. A command with "^C" in its comment
// or output keeps running until the end of the test. A command whose output begins with "Error: " must fail. One
// that ends with <<'EOF' has the following lines as its input. A block of the language yaml is written to the file
// that its first line names.
//
// The addresses of a page are replaced by reserved ports of the loopback interface.
//
// # Machines
//
// Commands for several machines keep their addresses. Each machine is a network namespace with its
// own host name and directory. Such a test is skipped where it cannot create namespaces, or fails
// if COORDD_TEST_NETWORKS is "required". It also takes commands and flags from the running text.
//
// # Links
//
// Each link in a page, and each path of a page in any other file, must lead to an existing page and heading.
//
// # Code
//
// A block of Go or JavaScript must be part of a file that tests run: an example of a package, or a
// program in the directory examples. Some guides explain a whole program. One test builds all of these, runs each
// with the commands of its page, and then checks what the page says about it.
package manual
