package backend

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/coordd/coordd/mvcc/pages"
	"github.com/coordd/coordd/pkg/advice"
)

// denseRatio is the size of a dense file divided by the most free space in it. A start may take that space for used.
const denseRatio = 128

// survey returns the sizes of the leaves as of the last commit.
func (x *savedIndex) survey(ctx context.Context, known pages.Sizes) (pages.Sizes, error) {
	db, tx, err := x.b.beginRead()
	if err != nil {
		return nil, err
	}
	defer db.end(tx)
	file, err := db.pagesOf(tx)
	if err != nil {
		return nil, err
	}
	s, stats := x.b.newSurvey(file), db.Stats()
	s.Dense = x.defragmented.Swap(false) && uint64(stats.FreePageN+stats.PendingPageN)*denseRatio < s.End
	s.Known = known
	s.SizesOnly = true
	if err := s.Check(); err != nil {
		return nil, err
	}
	leaves, err := s.Leaves(paused(ctx).Pace)
	if errors.Is(err, errDamaged) {
		return nil, confirmSurvey(pages.NewSweep(ctx, file, paused(ctx)), err)
	}
	if err != nil {
		return nil, err
	}
	return leaves.Sizes(), nil
}

// confirmSurvey checks all pages after a survey has failed. It returns the damage that this check finds.
// If there is none, only an assumption of the survey is wrong, and the error is not errDamaged.
func confirmSurvey(full *pages.Sweep, failure error) error {
	if err := full.Run(); err != nil {
		return err
	}
	return advice.Errorf(advice.SurveyFails, "its pages pass the full check, but not the survey (%s)",
		strings.TrimPrefix(failure.Error(), errDamaged.Error()+": "))
}

// newSurvey returns a survey of f, which checks rows with [Options].CheckRow.
func (b *Backend) newSurvey(f pages.File) *pages.Survey {
	isKey := func(key []byte) bool { _, ok := DecodeRowKey(key); return ok }
	return pages.NewSurvey(f, isKey, func(key, row []byte) error {
		id, _ := DecodeRowKey(key)
		if err := twice(func() error { return damagedRow(id, b.o.CheckRow(id, row)) }); err != nil {
			_ = b.Damaged(err) // its page is sound, so commits can go on
		}
		return nil
	})
}

// damagedRow returns err, which may be nil, as damage of a row.
func damagedRow(id RowID, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: row %d.%d: %w", errDamaged, id.Main, id.Sub, err)
}
