package install

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/internal/compose"
)

// descriptor refers to a blob of an OCI layout.
type descriptor struct {
	Digest      string
	Size        int
	Annotations map[string]string
	Platform    struct{ OS, Architecture string }
}

func (d descriptor) path() string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }

// blob returns the content for a descriptor in the layout dir, after it has checked the digest and the size.
func blob(t *testing.T, dir string, d descriptor) []byte {
	t.Helper()
	content := []byte(read(t, dir, d.path()))
	if digest := fmt.Sprintf("sha256:%x", sha256.Sum256(content)); digest != d.Digest || len(content) != d.Size {
		t.Fatalf("the blob for %+v has the digest %s and %d bytes", d, digest, len(content))
	}
	return content
}

// openLayout unpacks an archive with an OCI layout, and returns its directory and its only element.
func openLayout(t *testing.T, archive string) (string, descriptor) {
	t.Helper()
	dir := t.TempDir()
	output(t, command("tar", "-xf", archive, "-C", dir))
	var index struct{ Manifests []descriptor }
	must.OK(t, json.Unmarshal([]byte(read(t, dir, "index.json")), &index))
	if len(index.Manifests) != 1 || index.Manifests[0].Annotations["io.containerd.image.name"] != "localhost/coordd:"+embed.Version {
		t.Fatalf("%s contains %+v", archive, index)
	}
	return dir, index.Manifests[0]
}

// image is the image for this machine.
type image struct {
	layer  string // path
	Config struct {
		User, WorkingDir string
		Entrypoint, Env  []string
	}
}

// openImage reads the image, and checks that Docker's manifest and the index of all architectures refer to it, too.
func openImage(t *testing.T) image {
	t.Helper()
	archive := result(t, ".image.tar")
	dir, top := openLayout(t, archive)
	var m struct {
		Config descriptor
		Layers []descriptor
	}
	must.OK(t, json.Unmarshal(blob(t, dir, top), &m))
	blob(t, dir, m.Layers[0])
	i := image{layer: filepath.Join(dir, m.Layers[0].path())}
	must.OK(t, json.Unmarshal(blob(t, dir, m.Config), &i))
	want := fmt.Sprintf(`[{"Config":%q,"RepoTags":["localhost/coordd:%s"],"Layers":[%q]}]`, m.Config.path(), embed.Version, m.Layers[0].path())
	if got := read(t, dir, "manifest.json"); got != want {
		t.Errorf("manifest.json is\n%s\nwant\n%s", got, want)
	}

	dir, all := openLayout(t, strings.TrimSuffix(archive, "_"+runtime.GOARCH+".image.tar")+".image.tar")
	var index struct{ Manifests []descriptor }
	must.OK(t, json.Unmarshal(blob(t, dir, all), &index))
	if own := index.Manifests[0]; own.Digest != top.Digest || own.Platform.OS != "linux" || own.Platform.Architecture != runtime.GOARCH {
		t.Errorf("the index has %+v instead of %+v", own, top)
	}
	blob(t, dir, m.Layers[0])
	return i
}

// container has the unpacked files of an image.
type container struct {
	image
	dir      string
	uid, gid uint32
}

func (i image) unpack(t *testing.T, user string) container {
	t.Helper()
	c := container{image: i, dir: t.TempDir()}
	_, err := fmt.Sscanf(user, "%d:%d", &c.uid, &c.gid)
	must.OK(t, err)
	must.OK(t, os.Chmod(c.dir, 0o755))
	output(t, command("tar", "-xpf", i.layer, "--numeric-owner", "-C", c.dir))
	return c
}

// command returns a command in the container. The program is in the only directory of the image's PATH.
func (c container) command(args ...string) *exec.Cmd {
	path := c.Config.Env[slices.IndexFunc(c.Config.Env, func(e string) bool { return strings.HasPrefix(e, "PATH=") })]
	return &exec.Cmd{
		Path: filepath.Join(strings.TrimPrefix(path, "PATH="), args[0]), Args: args, Dir: c.Config.WorkingDir,
		Env:         append(slices.Clone(c.Config.Env), cluster.SelfChecks()),
		SysProcAttr: &syscall.SysProcAttr{Chroot: c.dir, Credential: &syscall.Credential{Uid: c.uid, Gid: c.gid}, Pdeathsig: syscall.SIGKILL},
	}
}

// run returns the entry point with arguments.
func (c container) run(args ...string) *exec.Cmd {
	return c.command(slices.Concat(c.Config.Entrypoint, args)...)
}

func TestImageInCompose(t *testing.T) { runCompose(t, "echo SECURITY=insecure >.env") }

func TestImageInComposeWithSecret(t *testing.T) {
	runCompose(t, documented(t, "mkdir -m")+"\n"+documented(t, "coordd secret new private")+"\n"+documented(t, "echo SECURITY="))
}

// runCompose runs a script beside a copy of the compose files, and then their services, with loopback addresses in
// place of their own.
func runCompose(t *testing.T, script string) {
	needsRoot(t, "tar")
	img, a, dir := openImage(t), reserve(t), t.TempDir()
	output(t, command("sh", "-ec", `cp "$1"/examples/compose/*.yaml "$2"; cd "$2"; PATH=$3/usr/local/bin:$PATH; umask 077; `+script,
		"sh", root, dir, img.unpack(t, "0:0").dir))
	services := must.Get(compose.Read(t, dir))(t)
	var c container
	var checks []func() *exec.Cmd
	for i := range 3 {
		local := strings.NewReplacer("m1:2380", a.peers[0], "m2:2380", a.peers[1], "m3:2380", a.peers[2],
			"0.0.0.0:2380", a.peers[i], "0.0.0.0:2379", a.clients[i], fmt.Sprintf("m%d:2379", i+1), a.clients[i], "0.0.0.0:2381", testport.Address(t))
		service := services[fmt.Sprint("m", i+1)]
		if c = img.unpack(t, service.User); c.uid == 0 {
			t.Error("the compose file runs a member as root")
		}
		if !slices.Contains(service.Tmpfs, "/tmp:mode=1777") {
			t.Error("the root file system is read-only, and the member has no directory for temporary files")
		}
		for _, v := range service.Volumes {
			if v.Type == "bind" {
				output(t, command("cp", "-a", v.Source, filepath.Join(c.dir, v.Target)))
			}
		}
		member := c.run(strings.Fields(local.Replace(strings.Join(service.Command, " ")))...)
		for name, value := range service.Environment {
			member.Env = append(member.Env, name+"="+local.Replace(value))
		}
		start(t, member)
		c.Config.Env = member.Env // as for docker compose exec
		own := c
		checks = append(checks, func() *exec.Cmd {
			return own.command(slices.Concat(service.Healthcheck.Test[1:], []string{"--endpoints", a.clients[i]})...)
		})
	}
	checkVersion(t, c.run("--version"))
	checkService(t, a, c.run)
	for _, check := range checks {
		cluster.Eventually(t, cluster.StartLimit, func() error {
			_, err := try(check())
			return err
		})
	}
}

// kubeadmFlags are those of kubeadm's manifest, with the name, the client, peer and metrics addresses, and the members.
const kubeadmFlags = `--name=%[1]s --data-dir=/var/lib/etcd --initial-cluster=%[5]s
	--listen-client-urls=https://%[2]s --advertise-client-urls=https://%[2]s --listen-metrics-urls=http://%[4]s
	--listen-peer-urls=https://%[3]s --initial-advertise-peer-urls=https://%[3]s
	--cert-file=/pki/cert.pem --key-file=/pki/key.pem --client-cert-auth=true --trusted-ca-file=/pki/ca.pem
	--peer-cert-file=/pki/cert.pem --peer-key-file=/pki/key.pem --peer-client-cert-auth=true --peer-trusted-ca-file=/pki/ca.pem
	--feature-gates=InitialCorruptCheck=true --snapshot-count=10000 --watch-progress-notify-interval=5s`

// kubeadm's manifest runs etcd as the user of the image, with files that only root can use.
func TestImageAsEtcd(t *testing.T) {
	needsRoot(t, "tar")
	img, a, ca := openImage(t), reserve(t), testcert.New(t)
	members := fmt.Sprintf("m0=https://%s,m1=https://%s,m2=https://%s", a.peers[0], a.peers[1], a.peers[2])
	var c container
	for i := range 3 {
		c = img.unpack(t, img.Config.User)
		must.OK(t, os.Mkdir(filepath.Join(c.dir, "var/lib/etcd"), 0o700))
		must.OK(t, os.Mkdir(filepath.Join(c.dir, "pki"), 0o700))
		ca.Issue(filepath.Join(c.dir, "pki"), "member", "127.0.0.1")
		ca.Trust(filepath.Join(c.dir, "pki/ca.pem"))
		start(t, c.command(strings.Fields("etcd "+fmt.Sprintf(kubeadmFlags, fmt.Sprint("m", i), a.clients[i], a.peers[i], testport.Address(t), members))...))
	}
	secure := []string{"--cacert=/pki/ca.pem", "--cert=/pki/cert.pem", "--key=/pki/key.pem"}
	checkVersion(t, c.command("etcd", "--version"))
	checkVersion(t, c.run("/usr/local/bin/etcd", "--version"))
	checkService(t, a, func(args ...string) *exec.Cmd { return c.run(slices.Concat(args, secure)...) })
	cluster.Eventually(t, cluster.StartLimit, func() error {
		_, err := try(c.command(append([]string{"etcdctl", "--endpoints", a.clients[0], "snapshot", "save", "/var/lib/etcd/saved.db"}, secure...)...))
		return err
	})
	if got := output(t, c.command("etcdutl", "snapshot", "status", "/var/lib/etcd/saved.db", "-w", "json")); !strings.Contains(got, `"hash":`) {
		t.Errorf("etcdutl has printed %q", got)
	}
}

// The data of Bitnami's image belong to another user, so the member cannot even look into them.
func TestImageBesideBitnamiVolume(t *testing.T) {
	needsRoot(t, "tar")
	c, a := openImage(t).unpack(t, "65532:65532"), reserve(t)
	output(t, command("install", "-d", "-m700", "-o1001", filepath.Join(c.dir, "bitnami/etcd/data")))
	client := "http://" + a.clients[0]
	member := start(t, c.run("etcd", "--listen-peer-urls=http://"+a.peers[0], "--listen-client-urls="+client, "--advertise-client-urls="+client))
	if member.await(t, "beside the data in /bitnami/etcd/data"); member.wait() == nil {
		t.Error("the member has ended without an error")
	}
}

// The command of the manual copies the images, here to a directory instead of a registry.
func TestImageCopy(t *testing.T) {
	needs(t, "skopeo")
	dir := t.TempDir()
	line := strings.NewReplacer("docker://REGISTRY/coordd", `oci:"$1"`, "VERSION", embed.Version).Replace(documented(t, "skopeo copy"))
	cmd := command("sh", "-ec", line, "sh", dir)
	cmd.Dir = filepath.Dir(result(t, ".image.tar"))
	output(t, cmd)
	if layer := filepath.Base(openImage(t).layer); read(t, dir, "blobs/sha256", layer) == "" {
		t.Errorf("the copy of the layer %s is empty", layer)
	}
}
