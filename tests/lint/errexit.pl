# errexit.pl FILE...: prints the statements of shell scripts whose failure `set -e` ignores and nobody else reads.
#
# A small parser of bash, which consumes $_. Each function for a command returns the findings that are still open:
# those in its last statement. The caller drops them if it uses the status, and reports them if it does not.
use strict;
use warnings;

my ($file, @heredocs);
my $END = qr/(?=[\s;&|()<>]|\z)/;
my $CLOSER = qr/\z|\)|;[;&]|(?:then|elif|else|fi|do|done|esac|\})$END/;
my $JUMP = qr/(?:return|exit|break|continue|die)$END/;

sub line_of { return 1 + (substr($_, 0, $_[0]) =~ tr/\n//) }
sub finding { return "$file:" . line_of($_[0]) . ": set -e ignores the failure of $_[1]\n" }
sub report { print @_; return }
sub confused { die "$file:" . line_of(pos) . ": cannot parse this line\n" }
sub blanks { /\G(?:[ \t]+|\\\n|#.*)+/gc; return }
sub keyword { # consumes the next word if it is one of these
	return 0 unless /\G([a-z]++|[{}]|\[\[)$END/o and grep { $_ eq $1 } @_;
	pos() += length $1;
	return 1;
}
sub expect { keyword($_[0]) or confused(); return }

sub newlines {
	blanks();
	while (/\G\n/gc) {
		while (defined(my $end = shift @heredocs)) { /\G.*?^\t*\Q$end\E$/gcms or confused() }
		blanks();
	}
	return;
}

sub until_parenthesis { # the commands of a subshell, whose status is that of its last statement
	list();
	/\G\)/gc or confused();
	return 1;
}

sub expansion {
	return 1 if /\G(?:\\.|\$(\((?=\()(\((?:[^()]++|(?2))*\))\))|`[^`]*`)/gcs;
	return until_parenthesis() if /\G\$\(/gc;
	return scalar(/\G\$/gc) unless /\G\$\{/gc;
	/\G[^}\\\$`"']+/gc or quoted() or expansion() or confused() until /\G\}/gc;
	return 1;
}

sub quoted {
	return 1 if /\G(?:'[^']*'|\$'(?:[^'\\]|\\.)*')/gcs;
	return 0 unless /\G"/gc;
	/\G[^"\\\$`]+/gc or expansion() or confused() until /\G"/gc;
	return 1;
}

sub word {
	my $start = pos;

	while (1) {
		if (/\G[<>]\(/gc) {
			until_parenthesis();
		} elsif (/\G(?<=[=?*+@!])\(/gc) { # an array, or a pattern of extglob
			newlines(), /\G\|/gc or word() or /\G(?=\))/ or confused() until /\G\)/gc;
		} elsif (!(/\G[^\s;&|()<>\\\$`"']+/gc or quoted() or expansion())) {
			return pos() > $start;
		}
	}
}

sub words { # and redirections
	while (1) {
		blanks();
		if (/\G<<-?[ \t]*['"\\]?(\w+)['"]?/gc) {
			push @heredocs, $1;
		} elsif (!(word() or /\G(?:<<<|[<>]&|&>|>\||[<>])/gc)) {
			return;
		}
	}
}

sub branches_of_if {
	my @open;

	do { list(); expect('then'); push @open, list() } while keyword('elif');
	push @open, list() if keyword('else');
	expect('fi');
	return @open;
}

sub branches_of_case {
	my @open;

	blanks(), word(), newlines(), expect('in');
	until (newlines(), keyword('esac')) {
		/\G\(/gc;
		words() while words(), /\G\|/gc;
		/\G\)/gc or confused();
		push @open, list();
		/\G;;?&?/gc;
	}
	return @open;
}

sub loop_body { # the next round overwrites the status of its last statement
	expect('do');
	report(list());
	expect('done');
	return;
}

sub command {
	my ($start, @open) = pos;

	if (/\G(?:function[ \t]+[\w:.-]+(?:[ \t]*\(\))?|[\w:.-]+[ \t]*\(\)|coproc(?:[ \t]+\w+(?=[ \t]+[{(]))?$END)/gco) {
		newlines(), command(); # the caller gets the status
	} elsif (/\G\((?=\()(\((?:[^()]++|(?1))*\))\)/gc) { # arithmetic
	} elsif (/\G\(/gc) {
		until_parenthesis();
	} elsif (keyword('{')) {
		@open = list();
		expect('}');
	} elsif (keyword('[[')) {
		/\G[\s&|()<>]/gc or quoted() or expansion() or /\G./gc or confused() until /\G\s\]\]$END/gco;
	} elsif (keyword('if')) {
		@open = branches_of_if();
	} elsif (keyword('case')) {
		@open = branches_of_case();
	} elsif (keyword('while', 'until')) {
		list(), loop_body();
	} elsif (keyword('for')) {
		/\G[ \t]*(\((?:[^()]++|(?1))*\))/gc;
		words(), /\G;/gc, newlines(), loop_body();
	}
	words();
	confused() if pos() == $start;
	return @open;
}

sub pipeline {
	my $start = pos;
	my $negated = /\G(?:time[ \t]+)?![ \t]+/gc;
	my @open;

	/\Gtime[ \t]+/gc;
	@open = command();
	while (/\G\|(?!\|)&?/gc) {
		newlines(), command();
		@open = ();
	}
	return $negated ? finding($start, '`! A`; write `if A; then die ...; fi`') : @open;
}

# Only the last operator counts: `A && B || C` reads the failures of A and B, but `A || B && C` loses that of B.
sub statement {
	my $start = pos;
	my @open = pipeline();

	while (/\G(&&|\|\|)/gc) {
		my $loses = $1 eq '&&';

		newlines();
		$loses = 0 if /\G(?=$JUMP)/o;
		@open = pipeline();
		@open = finding($start, 'A in `A && B`; write two statements, `|| die ...` or `if`') if $loses;
	}
	return @open;
}

sub list {
	my @open;

	until (newlines(), /\G(?=$CLOSER)/o) {
		report(@open);
		@open = statement();
		@open = () if /\G&/gc; # `wait` gets the status
		/\G;(?![;&])/gc;
	}
	return @open;
}

for (@ARGV) {
	$file = $_;
	open my $in, '<', $file or die "$file: $!\n";
	local $_ = do { local $/ = undef; <$in> };
	pos = 0;
	list();
	confused() if pos() < length;
}
