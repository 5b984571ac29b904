// The sample graph: places on Japan's four main islands, which form four communities. Routes are simplified.

/** @type {string} */
export const SAMPLE_QUERY = `// Beside the graph, choose to colour by island, or to size by latitude.
MATCH (a)-[r:ROAD|FERRY|NEAR]->(b) RETURN a, r, b`;

/** @type {string} Running it twice changes nothing. */
export const SAMPLE = `// Places in Japan.
UNWIND [
  ['Hokkaido', {Sapporo: 43.1, Otaru: 43.2, Asahikawa: 43.8, Obihiro: 42.9, Kushiro: 43.0, Tomakomai: 42.6}],
  ['Honshu', {Osaka: 34.7, Kyoto: 35.0, Kobe: 34.7, Nara: 34.7, Nagoya: 35.2, Maizuru: 35.5, Tsuruga: 35.6}],
  ['Shikoku', {Takamatsu: 34.3, Tokushima: 34.1, Kochi: 33.6, Matsuyama: 33.8, Yawatahama: 33.5}],
  ['Kyushu', {Fukuoka: 33.6, Kumamoto: 32.8, Nagasaki: 32.8, Beppu: 33.3, Miyazaki: 31.9, Kagoshima: 31.6}]
] AS row
UNWIND keys(row[1]) AS name
MERGE (:City {name: name, island: row[0], latitude: row[1][name]});

WITH {
  Sapporo: ['Otaru', 'Asahikawa', 'Obihiro', 'Tomakomai'], Obihiro: ['Asahikawa', 'Kushiro', 'Tomakomai'], Kushiro: ['Asahikawa'],
  Kyoto: ['Osaka', 'Nara', 'Nagoya', 'Maizuru', 'Tsuruga', 'Kobe'], Osaka: ['Kobe', 'Nara'], Nagoya: ['Nara', 'Tsuruga'],
  Maizuru: ['Tsuruga', 'Kobe'], Tokushima: ['Kobe', 'Takamatsu'], Kochi: ['Takamatsu', 'Tokushima', 'Matsuyama', 'Yawatahama'],
  Matsuyama: ['Takamatsu', 'Yawatahama'], Kumamoto: ['Fukuoka', 'Nagasaki', 'Beppu', 'Miyazaki', 'Kagoshima'],
  Fukuoka: ['Nagasaki', 'Beppu'], Miyazaki: ['Beppu', 'Kagoshima']
} AS roads
MATCH (a:City), (b:City) WHERE b.name IN roads[a.name]
MERGE (a)-[:ROAD]->(b);

UNWIND [['Maizuru', 'Otaru'], ['Yawatahama', 'Beppu']] AS ports
MATCH (a:City {name: ports[0]}), (b:City {name: ports[1]})
MERGE (a)-[:FERRY]->(b);

UNWIND [
  ['Asahi-dake', 43.7, ['Asahikawa']], ['Ikoma', 34.7, ['Osaka', 'Nara']],
  ['Ishizuchi', 33.8, ['Matsuyama', 'Kochi']], ['Aso', 32.9, ['Kumamoto', 'Beppu']]
] AS row
MATCH (city:City) WHERE city.name IN row[2]
MERGE (mountain:Mountain {name: row[0], island: city.island, latitude: row[1]})
MERGE (mountain)-[:NEAR]->(city);

UNWIND [['Shikotsu', 42.8, ['Sapporo', 'Tomakomai']], ['Biwa', 35.3, ['Kyoto', 'Tsuruga']]] AS row
MATCH (city:City) WHERE city.name IN row[2]
MERGE (lake:Lake {name: row[0], island: city.island, latitude: row[1]})
MERGE (lake)-[:NEAR]->(city);

${SAMPLE_QUERY}`;
