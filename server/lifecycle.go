package server

// This file starts and stops a member. Its functions are in the order in which they run.

import (
	"context"
	"errors"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/server/health"
)

// Open starts a member. It opens or creates the data directory, connects to the other members and
// starts all goroutines. It does not wait for a leader, see Ready. ctx is only for Open. The caller
// must call Close. Close closes the peer listeners, and so does Open if it fails.
func Open(ctx context.Context, cfg Config) (_ *Node, err error) {
	defer func() {
		if err != nil {
			for _, ln := range cfg.PeerListeners {
				_ = ln.Close() // may be closed already
			}
		}
	}()

	// 1. Complete the configuration. The network comes before the files, because a member without data gets its id
	// by talking to the others.
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.anchored().withDefaults()
	cfg, disks := cfg.watchDisks()
	cfg.FS = vfs.NoSyncIf(cfg.UnsafeNoFsync, cfg.FS) // the outermost wrapper, so that vfs.NoSync recognizes it
	cfg = cfg.withNetwork()

	// 2. Lock and open the files, or create them, which may wait for other members. The parts need the ids and the
	// state that are stored there.
	m, reg := newMetrics(cfg.Registerer)
	store, err := openStorage(ctx, cfg, m)
	if err != nil {
		return nil, err
	}

	// 3. Create all parts. No loop runs yet, so after an error there is nothing to wait for.
	n := newNode(cfg, store, m, disks)
	if err := n.assemble(reg); err != nil {
		return nil, errors.Join(err, n.closeParts())
	}

	// 4. Start the goroutines, which cannot fail.
	n.start()

	// 5. Compare the data with those of the others. That needs the connections, and must come before the caller
	// serves clients.
	if cfg.InitialCheck {
		if err := n.checker.Initial(ctx); err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}
	return n, nil
}

// start starts all goroutines. The first error of one of them stops the node.
func (n *Node) start() {
	ctx, cancel := context.WithCancel(clock.InStep(context.Background()))
	n.cancel = cancel
	group, ctx := errgroup.WithContext(ctx)

	// The run is recorded first, so that a crash of any loop counts.
	runs := n.beginRun()

	// Before the first message arrives, the peer layer must know the stored members, and the watch hub must know
	// whether this member may serve.
	n.members.UpdatePeers()
	n.monitor.Announce()
	n.transport.Start()

	for _, l := range n.loops() {
		group.Go(func() error { return l.runNamed(ctx) })
	}
	go func() {
		<-ctx.Done()
		n.stop(group, runs)
	}()
}

// Close stops the node and returns when all goroutines have ended. If this member is the leader, it
// first transfers the leadership. The error is that of Err. Further calls return the same.
func (n *Node) Close() error {
	n.close.Do(func() {
		n.resign()
		n.beginStop()
	})
	<-n.done
	return n.err
}

// resign does the last work of a leader, for which the loops must still run. Each step has a timeout. A member that
// an error stops has no chance to do it.
func (n *Node) resign() {
	// Only the leader writes the archive, so this comes before the transfer.
	n.flushArchive()

	// A transfer spares the cluster the time without a leader.
	if len(n.data.Members().ConfState().GetVoters()) > 1 {
		n.handover.Retire()
	}

	// If this member still leads, only its memory has the remaining TTLs of keys.
	n.handover.SaveTTLs()
}

// beginStop ends the context of the loops, as the error of a loop does, and so makes stop run. It does not wait.
// Raft calls it when it fails, because its loop may have to wait for the disk before it can return the error.
func (n *Node) beginStop() { n.cancel() }

// stop runs once, when the context of the loops has ended.
func (n *Node) stop(loops *errgroup.Group, runs *health.Runs) {
	// 1. Fail the requests that wait, because no loop will answer them.
	close(n.ending)

	// 2. Close the peer layer. Its listeners are the only loops that do not end with the context.
	peersErr := n.transport.Close()

	// 3. Wait for the loops, which still use the files. A removal that the program has announced with ExpectRemoval
	// is no error.
	err := loops.Wait()
	if n.leaving.Load() && n.Removed() {
		err = nil
	}

	// 4. Record how the run has ended, while the data directory is still locked.
	runs.End(err == nil)

	// 5. Close the files. Done comes last, because its receiver may open them again.
	n.err = errors.Join(err, peersErr, n.closeParts())
	if err != nil {
		n.lg.Error("member stopped", zap.Error(err))
	}
	close(n.done)
}

// closeParts closes first the readers of the data file, then that file, and at last the WAL and the lock of the data
// directory. The data file gets a last commit, so that the next start need not apply its entries again. No loop may
// run. Parts are missing if assemble has failed.
func (n *Node) closeParts() error {
	var errs []error
	if n.transport != nil {
		errs = append(errs, n.transport.Close()) // may be closed already
	}
	if n.hub != nil {
		n.hub.Close()
	}
	if n.access != nil {
		n.access.Forget() // the timer of its tokens would keep the stopped member in memory
	}
	errs = append(errs, n.data.Close())
	n.store.Machine = nil // n.data has closed it
	errs = append(errs, n.store.Close())
	return errors.Join(errs...)
}
