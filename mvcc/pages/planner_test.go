package pages

import "testing"

// Each request begins at a page of the system and is not too long. Together, they contain all blocks.
func TestRequestsAreAligned(t *testing.T) {
	data := make([]byte, 200*block)
	for _, systemPage := range []int{4 << 10, 16 << 10, 64 << 10} {
		p, asked := planner{file: &File{data: data}}, newSet(200)
		p.add(0, 1, 100) // a leaf without its header
		p.add(0, 131, 132)
		p.add(0, 199, 210)
		p.eachRun(systemPage, func(run []byte) {
			at := cap(data) - cap(run)
			if at%systemPage != 0 || len(run) > maxAdvice*block {
				t.Errorf("pages of %d bytes: a request for %d bytes at %d", systemPage, len(run), at)
			}
			for i := range len(run) / block {
				asked.add(uint64(at/block + i))
			}
		})
		for _, b := range p.blocks {
			if !asked.has(b) {
				t.Errorf("pages of %d bytes: block %d is not requested", systemPage, b)
			}
		}
	}
}
