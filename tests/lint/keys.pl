# keys.pl SETTINGS <FILES: prints "KEY FILE" for each file. The key is a hash of the settings, and of the names and
# contents of the file and of all files of the tree that it includes or sources, directly or not.
use strict;
use warnings;
use Digest::SHA qw(sha1_hex);

my $settings = shift;
my (%sum, %uses);

sub load {
	my ($file) = @_;
	open my $in, '<', $file or die "$file: $!\n";
	my $text = do { local $/; <$in> };
	my @names = $text =~ /(?:^#\s*include\s*["<]|shellcheck source=|^\s*\. )([\w.\/-]+)/mg;
	$sum{$file} = sha1_hex($text);
	$uses{$file} = [grep { -f } map { ($_, "libpaxfs/$_", "tests/lint/model/$_") } @names];
}

while (my $file = <STDIN>) {
	chomp $file;
	my @queue = ($file);
	my %seen;
	while (my $next = shift @queue) {
		next if $seen{$next}++;
		load($next) unless $sum{$next};
		push @queue, @{$uses{$next}};
	}
	print sha1_hex($settings, $file, map { "$_ $sum{$_}" } sort keys %seen), " $file\n";
}
