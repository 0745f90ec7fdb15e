// Package install tests coordd as users get it: from the results of make dist, and from go install.
//
// The tests commit the present files to a new git repository, and build from that. They build only for
// this machine. For other platforms, they check the types of the source. With -short, they are skipped.
//
// A package is installed in a machine: a mount namespace with a private overlay of this system's
// files. The system itself does not change. The tests take the part of systemd and of a container
// engine: they start the program with the user, the directories and the settings that the unit, the
// image and the compose file name.
//
// These have not run: the unit under systemd, needrestart, dnf, SELinux, the commands that load the
// image, a kubelet, and the image, the compose file or the Dockerfile in Docker.
package install
