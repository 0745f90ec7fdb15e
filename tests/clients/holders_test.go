package clients

// This file has the programs that hold a lock in TestLockExamples, and the Go code of docs/locks.md.

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/pkg/clock"
)

// lockExample is a program that waits for the lock in its last argument. While it holds the lock, it writes
// "token N" to the key NAME.result each second. It reads the variables COORDD_ENDPOINTS and TTL.
type lockExample struct {
	name     string
	command  string // for sh
	lostCode int
	stopCode int              // after SIGTERM
	needs    func(*testing.T) // skips the test if a program is missing; set if portable
	idle     bool             // it writes nothing
	portable bool             // it has its own code for renewals and for the choice of a member
}

// fencedWrite is the transaction of docs/locks.md.
const fencedWrite = `coordd txn --fail <<END
create("$COORDD_LOCK_KEY") = "$COORDD_LOCK_TOKEN"

put jobs/report.result "token $COORDD_LOCK_TOKEN"


END
`

var lockExamples = []lockExample{
	{name: "node", command: `exec node ../../examples/node/main.js "$1"`, lostCode: 1, portable: true, needs: needNode},
	{name: "python", command: `exec python3 ../../examples/python/lock.py "$1"`, lostCode: 1, portable: true, needs: needPython},
	{name: "java", command: `exec ` + java + ` -cp ` + javaClasses + ` CoorddLock "$1"`, lostCode: 1, stopCode: 143, portable: true, needs: needJava},
	{name: "lock", lostCode: 76, command: `exec coordd lock --ttl $TTL --timeout 10m "$1" sh -c 'while sleep 1; do ` +
		strings.Replace(fencedWrite, "jobs/report", "$0", 1) + `done' "$1"`},
	{name: "elect", command: `exec coordd elect --ttl $TTL "$1" 10.0.1.1:8080`, lostCode: 1, idle: true},
	{name: "WithLock", command: goHolder + `=WithLock exec "$0" "$1"`, lostCode: 1},
	{name: "Lead", command: goHolder + `=Lead exec "$0" "$1"`, lostCode: 1},
	{name: "Mutex", command: goHolder + `=Mutex exec "$0" "$1"`, lostCode: 1},
}

const (
	java        = "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData" // starts with less processor time
	javaSource  = "../../examples/java/CoorddLock.java"
	javaClasses = "../../bin/java-tests"
)

// compileJava saves each process the seconds that it would need to compile the source.
var compileJava = sync.OnceValues(exec.Command("javac", "-J-XX:TieredStopAtLevel=1", "-d", javaClasses, javaSource).CombinedOutput)

func needPython(t *testing.T) { program(t, "python3", "python3") }

func needJava(t *testing.T) {
	program(t, "java", "default-jdk-headless")
	program(t, "javac", "default-jdk-headless")
	if out, err := compileJava(); err != nil {
		t.Fatalf("javac: %v\n%s", err, out)
	}
}

// goHolder is the variable that makes the program of the tests one of the examples in Go.
const goHolder = "GO_HOLDER"

// holdInGo runs an example in Go, and ends the process when the lock is lost.
func holdInGo(example, name string) error {
	ctx := context.Background()
	seconds, err := strconv.Atoi(os.Getenv("TTL"))
	if err != nil {
		return err
	}
	ttl := time.Duration(seconds) * time.Second
	c, err := client.New(strings.Split(os.Getenv("COORDD_ENDPOINTS"), ","))
	if err != nil {
		return err
	}
	step := func(ctx context.Context, holds client.Cmp, token int64) error {
		put := client.OpPut(name+".result", fmt.Sprint("token ", token))
		r, err := c.Txn(ctx).If(holds).Then(put).Commit()
		if err == nil && !r.Succeeded {
			return concurrency.ErrLost // nothing was written
		}
		return err
	}
	work := func(ctx context.Context, holds client.Cmp, token int64) error {
		for clock.Sleep(ctx, time.Second) == nil {
			if err := step(ctx, holds, token); err != nil {
				log.Print(err) // only the end of ctx may stop this holder
			}
		}
		log.Fatal("lost the lock: ", context.Cause(ctx))
		return nil
	}
	switch example {
	case "WithLock":
		err := concurrency.WithLock(ctx, c, name, func(ctx context.Context) error {
			return work(ctx, concurrency.Holds(ctx), concurrency.Token(ctx)) // must return when ctx ends
		}, concurrency.WithTTL(ttl))
		return err
	case "Lead":
		err := concurrency.Lead(ctx, c, name, "10.0.1.1:8080", func(ctx context.Context) error {
			return work(ctx, concurrency.Holds(ctx), concurrency.Token(ctx))
		}, concurrency.WithTTL(ttl))
		return err
	}
	s, err := concurrency.NewSession(ctx, c, concurrency.WithTTL(ttl))
	if err != nil {
		return err
	}
	defer s.Close() // releases all locks of the session
	m := concurrency.NewMutex(s, name)
	if err := m.Lock(ctx); err != nil { // TryLock returns ErrLocked instead of waiting
		return err
	}
	held, done := m.WhileHeld(ctx) // ends when the lock is lost
	defer done()
	return work(held, m.IsOwner(), m.FencingToken())
}
