# advice.pl FILE...: compares the table of advice with these files and with the tests, and prints what differs.
use strict;
use warnings;

my $TABLE = 'docs/internals/advice.md';
my $OPTION = qr/\w.* --(?:force|delete-data|empty|discard|recursive|evict|repair)\b|; --force/;
my $COMMAND = qr/`paxfs (?:rescue|nodes (?:replace|forget)|groups discard|snapshot rm)/;
my $VERB = qr/(?:[:;,.]|\b(?:or|and|may|then|you)) (?:delete|remove|discard|replace|wipe|erase|empty|drop|give (?:\w+ )?up) /i;
my $HELP = qr/^(?:usage: |with `|rm: |-\w, --)/;
my $STRING = qr/"(?:\\.|[^"\\])*"/;
my (%texts, %phrases, @advice);

sub slurp {
	open my $file, '<', shift or return '';
	local $/;
	return <$file>;
}

# Adjacent strings count as one, also across macros.
sub read_strings {
	my ($path, $name) = @_;
	my $code = slurp($path);

	while ($code =~ m{/\*.*?\*/|'(?:\\.|[^'\\])*'|($STRING(?:[\s\\A-Z_]*$STRING|\s*PRI\w+)*)}gs) {
		my ($text, $at) = ($1 // next, $-[0]);

		$text =~ s/^"|"[\s\\]*"|"$//g;
		$texts{$name} .= "$text\n";
		push @advice, [$name, $text, "$path:" . (1 + substr($code, 0, $at) =~ tr/\n//)]
			if $text !~ $HELP && $text =~ /$OPTION|$COMMAND|$VERB/;
	}
}

sub has_case {
	my ($file, $case) = @_;

	return grep { slurp($_) =~ /^test_$case\(\)/m } glob "tests/{system/*,kubernetes}/$file.sh";
}

sub check_row {
	my ($at, $advice, $where, $tests) = @_;
	my @quoted = $advice =~ /"([^"]+)"/g;
	my @names = $where =~ /`([^`]+)`/g;
	my %is_used;

	for my $phrase (@quoted) {
		my @found = grep { index($texts{$_} // '', $phrase) >= 0 } @names;

		print "$at: no file of this row says \"$phrase\"\n" unless @found;
		$is_used{$_} = push @{$phrases{$_}}, $phrase for @found;
	}
	print "$at: $_ has no phrase of this row\n" for grep { !$is_used{$_} } @names;
	print "$at: name a test, or write \"none\"\n" unless $tests =~ m{`\w+/\w+`|^ none};
	while ($tests =~ m{`(\w+)/(\w+)`}g) {
		my ($file, $case) = ($1, $2);

		print "$at: no test case $file/$case\n" unless has_case($file, $case);
	}
}

for my $path (grep { $_ ne $TABLE } @ARGV) {
	my $name = $path =~ s{.*/}{}r;

	if ($path =~ /\.[ch]$/) { read_strings($path, $name) } else { $texts{$name} .= slurp($path) =~ s/\s+/ /gr }
}
my $line = 0;
for (split /\n/, slurp($TABLE)) {
	$line++;
	check_row("$TABLE:$line", (split /\|/)[1 .. 3]) if /^\|.*"/;
}
for (@advice) {
	my ($name, $text, $at) = @$_;

	print "$at: this advice has no row in $TABLE: $text\n" unless grep { index($text, $_) >= 0 } @{$phrases{$name} // []};
}
