# typed.pl script HEADING <PAGE   prints a shell script with the commands of that section, or of its steps in $STEPS
# typed.pl shows LINE... <OUTPUT  fails unless the output has these lines in this order; "..." stands for any text
use strict;
use Cwd 'abs_path';

my ($mode, @words) = @ARGV;
my $text = do { local $/; <STDIN> };
sub quoted { "'" . $_[0] =~ s/'/'\\''/gr . "'" }

if ($mode eq 'shows') {
	print $text;
	for my $line (@words) {
		my $pattern = join ' +', map { $_ eq '...' ? '.*' : quotemeta } split ' ', $line;
		$text =~ /^$pattern$/gm or die "the output lacks: $line\n";
	}
	exit;
}

my ($section) = $text =~ /^##+ \Q$words[0]\E\n(.*?)(?=^#|\z)/ms;
my $count = 0;
for my $step (split /^(?=\d+\. )/m, $section) {
	next if $ENV{STEPS} && !grep { $step =~ /^$_\. / } split ' ', $ENV{STEPS};
	for (split /^(?=\$ )/m, join '', $step =~ /^ {4,7}(.*\n)/gm) {
		my ($command, $output) = /\A\$ (.*<<END\n(?s:.*?)\nEND|(?:.*(?:&&|\\)\n)*.*)\n((?s:.*))/ or die "no command: $_";
		next if $command eq 'sudo make image'; # `make test-kubernetes` has done that
		my $lines = join ' ', map { quoted($_) } split /\n/, $output;
		print 'echo ', quoted("\$ $command"), "\n{ $command\n}";
		print ' | perl ', abs_path($0), " shows $lines" if $lines;
		print " || exit\n";
		$count++;
	}
}
$count or die "\"$words[0]\" has no commands\n";
