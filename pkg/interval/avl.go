package interval

// This file keeps the tree balanced: in every node the heights of the two subtrees differ by at
// most one.

// levels returns the height of the subtree: 0 if n is nil.
func (n *node[V]) levels() int8 {
	if n == nil {
		return 0
	}
	return n.height
}

// update recomputes height and maxEnd of n from its children, whose own fields must be up to date.
func (n *node[V]) update() {
	n.height = 1 + max(n.left.levels(), n.right.levels())
	n.maxEnd = n.End
	for _, c := range [2]*node[V]{n.left, n.right} {
		if c != nil && compareEnds(c.maxEnd, n.maxEnd) > 0 {
			n.maxEnd = c.maxEnd
		}
	}
}

// balance restores the balance of n after one of its subtrees grew or shrank by one level. Both
// subtrees must be balanced. It returns the new root of the subtree.
func (n *node[V]) balance() *node[V] {
	n.update()
	switch d := n.left.levels() - n.right.levels(); {
	case d > 1:
		if n.left.left.levels() < n.left.right.levels() {
			n.left = n.left.rotateLeft()
		}
		return n.rotateRight()
	case d < -1:
		if n.right.right.levels() < n.right.left.levels() {
			n.right = n.right.rotateRight()
		}
		return n.rotateLeft()
	}
	return n
}

// rotateRight makes the left child the root of the subtree and returns it. The order of the ranges
// stays the same.
func (n *node[V]) rotateRight() *node[V] {
	top := n.left
	n.left = top.right
	top.right = n
	n.update()
	top.update()
	return top
}

// rotateLeft makes the right child the root of the subtree and returns it. The order of the ranges
// stays the same.
func (n *node[V]) rotateLeft() *node[V] {
	top := n.right
	n.right = top.left
	top.left = n
	n.update()
	top.update()
	return top
}
