package manual

import (
	"strings"
	"testing"
)

const productionPage = "docs/production.md"

// TestProduction follows the page with the settings of the packages, and with a directory in place of the bucket. The
// cluster then survives the loss of all disks.
func TestProduction(t *testing.T) {
	t.Parallel()
	if !isolated(t) {
		return
	}
	ms, archive := newMachines(t), t.TempDir()
	m, start := ms[0], readPassage(t, productionPage, "Start the members")
	variable, _, _ := strings.Cut(start.code("COORDD_BACKUP_URL="), "s3://")
	settings := variable + archive + "\n" + start.code("COORDD_BACKUP_RESTORE=")
	launch := func(settings string) {
		for _, each := range ms {
			each.do("install -D -m 640 cluster.secret etc/cluster.secret")
			each.member = each.launchUnit("\n#COORDD_NAME", "\n"+settings+"\n#")
		}
		// On a busy machine, the cluster may need attention.
		m.await(start.code("coordd status")+installedLogin+" || test $? = 2", "3 of 3 work")
	}
	ms.changeSecretFile(start.code("coordd secret new"))
	launch(settings)
	m.await("coordd backup verify "+archive, "")

	connect := readPassage(t, productionPage, "Connect programs")
	m.do(onMachines.Replace(connect.code("coordd credentials")))
	m.await(connect.code("coordd put"), "OK")
	m.await("coordd backup open "+archive+" -- coordd get /shop/open", "yes")

	ms.kill()
	for _, each := range ms {
		each.do("rm -r data")
	}
	launch(settings + "\n" + readPassage(t, productionPage, "Protect the data").code("COORDD_BACKUP_RESTORE_REQUIRED="))
	m.await(readShop, "yes")
}
