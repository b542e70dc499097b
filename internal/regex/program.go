package regex

type opcode uint8

const (
	accept opcode = iota
	consume
	assert
	fork
)

// instruction is a state of a nondeterministic automaton. arg is a set, a constraint, or the second way of a fork.
type instruction struct {
	op        opcode
	next, arg int32
}

// program matches a node. Instruction 0 accepts.
type program struct {
	code     []instruction
	start    int32
	backward bool
}

func compile(n *node, backward bool) program {
	p := program{code: make([]instruction, 1, n.size+1), backward: backward}
	p.start = p.emit(n, 0)
	return p
}

func (p *program) add(op opcode, next, arg int32) int32 {
	p.code = append(p.code, instruction{op, next, arg})
	return int32(len(p.code) - 1)
}

// emit returns the start of instructions that match n and go on at next.
func (p *program) emit(n *node, next int32) int32 {
	switch n.op {
	case opSet:
		return p.add(consume, next, int32(n.index))
	case opConstraint:
		return p.add(assert, next, int32(n.constraint))
	case opChoice:
		start := p.emit(n.subs[0], next)
		for _, s := range n.subs[1:] {
			start = p.add(fork, start, p.emit(s, next))
		}
		return start
	case opRepeat:
		return p.repeat(n, next)
	}
	for i := range n.subs {
		if !p.backward {
			i = len(n.subs) - 1 - i
		}
		next = p.emit(n.subs[i], next)
	}
	return next
}

func (p *program) repeat(n *node, next int32) int32 {
	start, required := next, n.min
	if n.max == unbounded {
		start = p.add(fork, next, 0)
		body := p.emit(n.subs[0], start)
		p.code[start].arg = body
		if required > 0 {
			start, required = body, required-1
		}
	}
	for range n.max - n.min {
		start = p.add(fork, next, p.emit(n.subs[0], start))
	}
	for range required {
		start = p.emit(n.subs[0], start)
	}
	return start
}
